"""Writes places.mmdb, with the module mmdb_writer. The networks are reserved for documentation (RFC 5737, RFC 3849)."""

from netaddr import IPSet
from mmdb_writer import MMDBWriter

writer = MMDBWriter(6, "clicktally-test", ipv4_compatible=True)
writer.insert_network(
    IPSet(["203.0.113.0/24"]), {"country": {"iso_code": "US"}, "subdivisions": [{"iso_code": "CA"}]}
)
writer.insert_network(IPSet(["192.0.2.0/24"]), {"country": {"iso_code": "DE"}})
writer.insert_network(IPSet(["2001:db8::/32"]), {"country_code": "PT"})
writer.to_db_file("places.mmdb")
