#!/usr/bin/env bash
# Usage: start-mirror.sh FOLDER COMMAND...
# MirrorMaker pastes a password into a quoted string of JAAS as it is. So this escapes FOLDER/SIDE/password into
# FOLDER/escaped/SIDE, and then runs the command. Like the nodes, it drops the line ends at the end of the file.
set -euo pipefail
folder=$1
shift

for side in primary secondary; do
    [ -d "$folder/$side" ] || continue
    password=$(<"$folder/$side/password")
    while [[ $password == *[$'\r\n'] ]]; do password=${password%?}; done
    password=${password//\\/\\\\}
    password=${password//\"/\\\"}
    password=${password//$'\r'/\\r}
    printf %s "${password//$'\n'/\\n}" >"$folder/escaped/$side"
done
exec "$@"
