"""Flask-SocketIO: a browser gets the 500 messages that another process emits through the queue."""

import os
import threading

import socketio
from flask import Flask
from flask_socketio import SocketIO
from redis import Redis
from werkzeug.serving import make_server

app = Flask(__name__)
SocketIO(app, message_queue=os.environ["REDIS_URL"], async_mode="threading")
server = make_server("127.0.0.1", 0, app, threaded=True)
threading.Thread(target=server.serve_forever, daemon=True).start()

with socketio.SimpleClient() as browser, Redis.from_url(os.environ["OTHER_URL"]) as other:
    browser.connect(f"http://127.0.0.1:{server.port}", wait_timeout=60)
    while not other.pubsub_numsub("flask-socketio")[0][1]:
        browser.client.sleep(0.05)
    emitter = SocketIO(message_queue=os.environ["OTHER_URL"], async_mode="threading")
    for number in range(500):
        emitter.emit("news", number)
    assert sorted(browser.receive(60)[1] for _ in range(500)) == list(range(500))
