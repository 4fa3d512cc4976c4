"""GET reads the count, and POST adds to it."""

import os

from django import http, urls  # type: ignore
from django.db.models import F  # type: ignore

from .models import Likes


def likes(request: http.HttpRequest) -> http.HttpResponse:
    row, _ = Likes.objects.get_or_create(id=1)
    if request.method == "POST":
        before = row.count if os.environ.get("LOSSY") == "on" else F("count")
        Likes.objects.update(count=before + int(request.body))
    return http.HttpResponse(str(row.count))


urlpatterns = [urls.path("likes", likes)]
