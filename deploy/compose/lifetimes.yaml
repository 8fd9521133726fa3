# The lifetimes of `config init`, which delete old data for good: see docs/reference/lifetimes.md.
# docker compose -f compose.yaml -f lifetimes.yaml up --wait
services:
  node1: &node
    environment:
      CLICKTALLY_PRIVACY__ARCHIVE_DAYS: "1096"
      CLICKTALLY_PRIVACY__PERSONAL_DAYS: "90"
      CLICKTALLY_REPORTS__DETAILS_KEPT_DAYS: "35"
  node2: *node
  node3: *node
