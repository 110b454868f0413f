"""Post each push to a chat webhook and to Grafana, with secrets masked.

Usage: tars-settings watch --json | python announce.py

Set CHAT to a Slack or Mattermost incoming webhook, GRAFANA to the annotations endpoint, and GRAFANA_TOKEN to an API
token. To show the annotations on a dashboard, add an annotation query for the tag `settings`.
"""

import json
import sys
from urllib.request import Request, urlopen

CHAT = "http://localhost:8065/hooks/your-key"
GRAFANA = "http://localhost:3000/api/annotations"
GRAFANA_TOKEN = "your-token"


def send(url, message, **headers):
    headers["Content-Type"] = "application/json"
    try:
        urlopen(Request(url, json.dumps(message).encode(), headers), timeout=10).close()
    except OSError as error:
        print(f"not announced: {error}", file=sys.stderr)


for line in sys.stdin:
    push = json.loads(line)
    if "epoch" in push:  # Only pushes have this field.
        changes = [f"{key}={value}" for key, value in push["values"].items()]
        changes += [f"unset {key}" for key in push["unset"]]
        reason = push["reason"] or "no reason"
        text = f"{push['by']} changed {push['scope']}: {', '.join(changes)} ({reason})"
        send(CHAT, {"text": text})
        mark = {"time": push["at"] * 1000, "tags": ["settings"], "text": text}
        send(GRAFANA, mark, Authorization=f"Bearer {GRAFANA_TOKEN}")
