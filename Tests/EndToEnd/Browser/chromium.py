"""Debian's Chromium, headless, driven through the DevTools pipe: real clicks, real keys, screenshots."""

import base64
import functools
import json
import os
import pathlib
import select
import signal
import subprocess
import sys
import tempfile

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from testkit.polling import wait_until

FLAGS = """--headless --no-sandbox --no-zygote --disable-gpu --in-process-gpu --disable-dev-shm-usage --no-first-run
    --remote-debugging-pipe --disable-background-networking --disable-component-update --disable-sync
    --disable-extensions --disable-breakpad --no-pings --no-proxy-server --hide-scrollbars --lang=en-US
    --ignore-certificate-errors""".split()
# It reaches the loopback, and the bridge of a cluster with several nodes.
FLAGS.append("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE 172.30.0.1")
KEY_CODES = {"Enter": 13, "Tab": 9, "Escape": 27, "ArrowDown": 40, "ArrowUp": 38}
# The middle of the first element of a selector that has a text, once nothing covers it.
LOCATE = """((selector, text) => {
  const root = document.querySelector('dialog') ?? document;
  const found = [...root.querySelectorAll(selector)].find((each) => each.textContent.trim().startsWith(text));
  found?.scrollIntoView({ block: 'nearest' });
  const box = found?.getClientRects()[0];
  const point = box && { x: box.x + box.width / 2, y: box.y + box.height / 2 };
  return point && found.contains(document.elementFromPoint(point.x, point.y)) && point;
})"""
eventually = functools.partial(wait_until, seconds=90, interval=0.05)


class Chromium:
    """One tab. `faults` collects exceptions of scripts, and what the content security policy has blocked."""

    def __enter__(self):
        self.profile = tempfile.TemporaryDirectory(prefix="martlet-chromium-", ignore_cleanup_errors=True)
        (commands, self.writer), (self.reader, answers) = os.pipe(), os.pipe()
        # Chromium reads descriptor 3 and writes 4. Debian's wrapper script would add flags of its own.
        self.process = subprocess.Popen(
            [
                "sh",
                "-c",
                'exec "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1',
                "sh",
                "/usr/lib/chromium/chromium",
                *FLAGS,
                f"--user-data-dir={self.profile.name}",
                "about:blank",
            ],
            stdin=commands,
            stdout=answers,
            start_new_session=True,
            env={**os.environ, "HOME": self.profile.name},
        )
        os.close(commands)
        os.close(answers)
        self.buffer, self.last_id, self.session, self.faults = b"", 0, None, []
        tab = eventually(
            "a tab", lambda: [t for t in self.call("Target.getTargets")["targetInfos"] if t["type"] == "page"]
        )
        self.session = self.call("Target.attachToTarget", targetId=tab[0]["targetId"], flatten=True)["sessionId"]
        for domain in "Runtime", "Log", "Page":
            self.call(f"{domain}.enable")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.look()
        return self

    def __exit__(self, *_):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        os.close(self.reader)
        os.close(self.writer)
        self.profile.cleanup()

    def post(self, method, **parameters):
        self.last_id += 1
        message = {"id": self.last_id, "method": method, "params": parameters}
        data = json.dumps({**message, "sessionId": self.session} if self.session else message).encode() + b"\0"
        while data:
            data = data[os.write(self.writer, data) :]
        return self.last_id

    def call(self, method, **parameters):
        wanted = self.post(method, **parameters)
        while True:
            while b"\0" not in self.buffer:
                assert select.select([self.reader], [], [], 120)[0], f"Chromium does not answer {method}"
                piece = os.read(self.reader, 1 << 20)
                assert piece, "Chromium has ended"
                self.buffer += piece
            text, self.buffer = self.buffer.split(b"\0", 1)
            message = json.loads(text)
            if "method" in message:
                self.hear(message["method"], message["params"])
            elif message["id"] == wanted:
                if "error" in message:
                    raise RuntimeError(f"{method}: {message['error']}")
                return message["result"]

    def hear(self, event, details):
        if event == "Runtime.exceptionThrown":
            self.faults.append(details["exceptionDetails"])
        elif event == "Runtime.consoleAPICalled" and details["type"] == "error":
            self.faults.append(details["args"])
        elif event == "Log.entryAdded" and details["entry"]["source"] == "security":
            self.faults.append(details["entry"]["text"])

    def run(self, script):
        answer = self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    def until(self, script):
        def value():
            try:
                return self.run(script)
            except RuntimeError:  # The tab is between two documents.
                return None

        return eventually(script, value)

    def text(self, selector="body"):
        return self.run(f"document.querySelector({json.dumps(selector)})?.innerText ?? ''")

    def see(self, *texts, within="body"):
        for text in texts:
            self.until(f"document.querySelector({json.dumps(within)})?.innerText.includes({json.dumps(text)})")

    def lose(self, text, within="body"):
        self.until(f"document.querySelector({json.dumps(within)})?.innerText.includes({json.dumps(text)}) === false")

    def open(self, address):
        self.call("Page.navigate", url=address)

    def go(self, fragment):
        self.run(f"location.hash = {json.dumps(fragment)}")

    def click(self, text, selector="a, button, label, summary"):
        script = f"{LOCATE}({json.dumps(selector)}, {json.dumps(text)})"
        # What is still loading may move it. The press says where it has landed, and counts only on the element.
        self.run(f"""window.aim?.abort(); window.aim = new AbortController(); window.hit = false;
            addEventListener('click', (event) => {{
              const found = event.target.closest({json.dumps(selector)});
              hit = Boolean(found?.textContent.trim().startsWith({json.dumps(text)}));
              if (hit) aim.abort(); else event.preventDefault(), event.stopPropagation();
            }}, {{ capture: true, signal: aim.signal }})""")

        def press():
            point = self.until(script)
            for kind in "mousePressed", "mouseReleased":
                self.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **point)
            return self.run("window.hit")

        eventually(f"a click on {text}", press)

    def type(self, text):
        self.call("Input.insertText", text=text)

    def press(self, key):
        code = KEY_CODES.get(key, 0)
        text = "\r" if key == "Enter" else key if len(key) == 1 else ""
        self.call("Input.dispatchKeyEvent", type="keyDown", key=key, windowsVirtualKeyCode=code, text=text)
        self.call("Input.dispatchKeyEvent", type="keyUp", key=key, windowsVirtualKeyCode=code)

    def fill(self, selector, text):
        self.until(
            f"(field => field && (field.focus(), field.select(), true))(document.querySelector({json.dumps(selector)}))"
        )
        self.type(text)

    def look(self, width=1360, height=850, scheme="light"):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path):
        pathlib.Path(path).write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))

    def picture(self, name):
        """A screenshot for a person to look at, if the environment names a folder for them."""
        if folder := os.environ.get("SCREENSHOTS"):
            self.until("!document.querySelector('.loading')")
            self.screenshot(f"{folder}/{name}.png")
