# DokuWiki, with a login and shared volumes. Each page is a register.
# It loses pages: see sim/docs/published-bugs.md.
# Build it first: ./images.sh
include: compose.yaml

services:
  web: { trusted: true }

faults: ${FAULTS:-usual}

workload:
  model: register
  protocol: http
  target: web:80
  rate: 4
  login:
    - { path: '/doku.php?do=login', form: { u: editor, p: secret }, success: 302 }
    - path: /doku.php?id=start&do=edit
      capture: { token: { regex: 'name="sectok" value="(\w+)"' } }
  requests:
    read: GET /doku.php?id={{key}}&do=export_raw
    write:
      path: /doku.php?id={{key}}
      form: { 'do[save]': 1, wikitext: '{{value}}', sectok: '{{token}}' }
      success: 302
