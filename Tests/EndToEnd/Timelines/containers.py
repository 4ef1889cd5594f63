"""The containers of the cases: shell scripts that report their start and their signals to the witness."""

from typing import Any

from api import Object
from witness import Target

PORT = 8080
REPORT = 'report() { busybox wget -qO /dev/null "$WITNESS/$TRACK/$1"; }\n'
# Serves the pod's name at /, and the client's address at /cgi-bin/source.
SERVE = f"""mkdir -p /www/cgi-bin; echo $POD >/www/index.html
printf '#!/bin/sh\\necho; echo $REMOTE_ADDR' >/www/cgi-bin/source; chmod +x /www/cgi-bin/source
httpd -p 0.0.0.0:{PORT} -h /www"""
OWN_SERVER = {"httpGet": {"port": PORT}}
# A readiness probe for cases about restarts. A kubelet may or may not report a restart of under a second as unready.
NEVER_READY = {"tcpSocket": {"port": 1}}
# For `on_term`.
IGNORE = ":"


def container(script: str = ":", name: str = "main", on_term: str = "exit 0", **fields: Any) -> Object:
    """A container that runs `script` and then idles. In the script, `pause SECONDS` is a sleep that a signal interrupts."""
    program = f"""{REPORT}
pause() {{ sleep $1 & wait $!; }}
trap 'report TERM; {on_term}' TERM
report start
{script}
while :; do pause 999; done"""
    return {"name": name, "image": "busybox", "imagePullPolicy": "IfNotPresent", "command": ["sh", "-c", program], **fields}


def sidecar(script: str = ":", name: str = "sidecar", **fields: Any) -> Object:
    return container(script, name, restartPolicy="Always", **fields)


def on_first_starts(count: int, script: str) -> str:
    """Runs `script` only in the container's first `count` attempts, so that the case ends in a steady state."""
    return f"echo >>/scratch/$TRACK; if [ $(wc -l </scratch/$TRACK) -le {count} ]; then {script}; fi"


def shell(script: str) -> Object:
    """An `exec` handler."""
    return {"exec": {"command": ["sh", "-c", REPORT + script]}}


def sleep(seconds: int) -> Object:
    return {"sleep": {"seconds": seconds}}


def probe(handler: Object | Target, period: int = 1, failures: int = 1, timeout: int = 5, **fields: Any) -> Object:
    action = handler.handler if isinstance(handler, Target) else handler
    return {**action, "periodSeconds": period, "failureThreshold": failures, "timeoutSeconds": timeout, **fields}


def poll(url: str) -> str:
    """A script that requests `url` twice a second. It reports each new answer, but a failure only if that repeats."""
    return f"""reported=refused
while sleep 0.5; do
  before=$answer
  if ! answer=$(busybox timeout 2 busybox wget -qO- {url} 2>&1); then
    case $answer in *refused*) answer=refused ;; *503*) answer=503 ;; *) answer=silence ;; esac
    [ $answer = "$before" ] || continue
  fi
  case $answer in '{{'*) answer=JSON ;; esac
  [ "$answer" = "$reported" ] || report "$answer"
  reported=$answer
done"""
