#!/bin/sh
# Puts both versions into virtual environments in target/. The fix is in kombu.
set -eu
get() {
  [ -e "$1/bin/celery" ] && return
  /usr/bin/python3 -m venv "$1"
  "$1/bin/pip" install -q "$2" "$3" redis==4.6.0 python-dateutil==2.9.0.post0
}
get target/env celery==5.2.7 kombu==5.2.4
get target/env-fixed celery==5.3.6 kombu==5.3.4
