#!/bin/sh
# For `sh -c`. Runs tests of the executable $0 and the package $1: those that follow, or else all.
cd "/usr/lib/go/src/$1" || exit
shift
names=${*:-$("$0" -test.list '^Test')}
for name in $names; do
    echo "@@ begin $name"
    output=$("$0" -test.short -test.v -test.timeout 30s -test.run "^$name\$" 2>&1)
    case $output in
    *"--- PASS: $name "*) echo "@@ end $name ok" ;;
    *) echo "@@ end $name fails: $(echo "$output" | grep -v '^===' | head -n 3 | tr -s '\n ' ' ')" ;;
    esac
done
echo "@@ done"
