#!/bin/sh
# A chained CNI plug-in that records its calls. /opt/on-ADD and /opt/on-DEL, if present, say how it misbehaves.
input=$(cat)
printf %s "$input" | jq -c '{input: .} + (env | with_entries(select(.key | startswith("CNI_"))))' >>/opt/calls
# shellcheck source=/dev/null
[ ! -e "/opt/on-$CNI_COMMAND" ] || . "/opt/on-$CNI_COMMAND"
[ "$CNI_COMMAND" != ADD ] || printf %s "$input" | jq .prevResult
