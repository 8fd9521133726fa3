"""Serves the protocol of S3 with one empty bucket. Prints its URL, and ends when its input is closed."""

import logging
import sys
import urllib.request

from moto.server import ThreadedMotoServer

logging.getLogger("werkzeug").setLevel(logging.ERROR)
server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
server.start()
url = "http://127.0.0.1:%d" % server.get_host_and_port()[1]
without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
without_proxy.open(urllib.request.Request(f"{url}/{sys.argv[1]}", method="PUT"))
print(url, flush=True)
sys.stdin.read()
server.stop()
