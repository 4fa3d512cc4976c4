"""The one table."""

from django.db import models  # type: ignore


class Likes(models.Model):  # type: ignore
    count = models.IntegerField(default=0)
