"""Reads `window_counts` as other programs do. Prints for each way the clicks of every (ad, minute) as JSON.

Usage: load.py PROJECT FOLDER BROKERS, with a file FOLDER/records that has each record of the topic as a line of hex.
"""

import json
import random
import sqlite3
import subprocess
import sys
import time
from pathlib import Path

from chdb.session import Session
from grpc_tools import protoc

project, folder, brokers = Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]
schema, feed = project / "proto/schema", project / "deploy/feed"
assert protoc.main(["protoc", f"-I{schema}", f"--python_out={folder}", "window_count.proto"]) == 0
sys.path += [str(folder), str(feed)]
sys.dont_write_bytecode = True
import consumer

records = [bytes.fromhex(line) for line in (folder / "records").read_text().split()]
SUMS = "SELECT ad_id, minute, sum(clicks) FROM {} GROUP BY ad_id, minute HAVING sum(clicks) > 0 ORDER BY ad_id, minute"
twice = records * 2
random.Random(1).shuffle(twice)
# A replay from the middle, and at last the oldest revisions.
deliveries = [twice, records[len(records) // 2 :], records[::-1]]


def sums_in(database):
    return database.execute(SUMS.format("counts")).fetchall()


def redelivered():
    database = sqlite3.connect(":memory:")
    for delivery in deliveries:
        consumer.take(database, delivery)
    return sums_in(database)


def from_kafka(expected):
    """The consumer never ends, so it is stopped once it has what the test has read, or after a hang."""
    file = folder / "counts.db"
    database = sqlite3.connect(file, timeout=60)
    consumer.take(database, [])
    paths = f"import runpy, sys; sys.path.append({str(folder)!r}); runpy.run_path({consumer.__file__!r}, run_name='__main__')"
    with subprocess.Popen([sys.executable, "-B", "-c", paths, brokers, file]) as running:
        end = time.monotonic() + 240
        while sums_in(database) != expected and running.poll() is None and time.monotonic() < end:
            time.sleep(0.2)
        running.kill()
    return sums_in(database)


def varint(number):
    return bytes([number]) if number < 128 else bytes([number % 128 + 128]) + varint(number // 128)


def in_clickhouse():
    session = Session(str(folder / "clickhouse"))
    session.query((feed / "clickhouse.sql").read_text())
    for number, delivery in enumerate(deliveries):
        # Kafka frames each record. A file needs their lengths.
        file = folder / f"delivery-{number}"
        file.write_bytes(b"".join(varint(len(record)) + record for record in delivery))
        session.query(
            f"INSERT INTO window_counts FROM INFILE '{file}' "
            f"SETTINGS format_schema = '{schema}/window_count.proto:WindowCount' FORMAT Protobuf"
        )
    lines = str(session.query(SUMS.format("ad_minute"), "CSV")).split()
    return [[int(field) for field in line.split(",")] for line in lines]


expected = redelivered()
print(json.dumps({"redelivered": expected, "from Kafka": from_kafka(expected), "ClickHouse": in_clickhouse()}))
