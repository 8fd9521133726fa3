"""Keeps the newest revision of each row of `window_counts` in SQLite. Usage: consumer.py BROKERS FILE"""

import sqlite3, sys
from confluent_kafka import Consumer
from window_count_pb2 import WindowCount  # protoc -I proto/schema --python_out=. window_count.proto

KEY = "minute, ad_id, campaign_id, device_type, country, region, ad_format"
TABLE = f"CREATE TABLE IF NOT EXISTS counts ({KEY}, revision, clicks, PRIMARY KEY ({KEY}))"
UPSERT = f"""INSERT INTO counts VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT ({KEY})
    DO UPDATE SET revision = excluded.revision, clicks = excluded.clicks WHERE excluded.revision > revision"""

def take(database, values):
    rows = map(WindowCount.FromString, values)
    with database:
        database.execute(TABLE)
        database.executemany(UPSERT, ([getattr(row, name) for name in [*KEY.split(", "), "revision", "clicks"]] for row in rows))

if __name__ == "__main__":
    settings = {"bootstrap.servers": sys.argv[1], "group.id": sys.argv[2], "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer, database = Consumer(settings), sqlite3.connect(sys.argv[2])
    consumer.subscribe(["window_counts"])
    while True:
        if values := [record.value() for record in consumer.consume(1000, 1) if not record.error()]:
            take(database, values)
            consumer.commit(asynchronous=False)
