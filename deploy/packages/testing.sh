# shellcheck shell=bash disable=SC2034
# What the tests of packages, image and compose share: a folder, background processes, Kafka and PostgreSQL.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
: "${CLICKTALLY_BIN:?"run this test with make test-deploy"}"
deploy/install-deps binutils dpkg-dev ca-certificates curl jq procps

work=$(mktemp -d)
# Under root, PostgreSQL runs as another user.
chmod 755 "$work"
started=()
declare -A running=()

finish() {
    local status=$? index
    [ "$status" -eq 0 ] || tail -n 15 "$work"/*.log >&2 || true
    for ((index = ${#started[@]} - 1; index >= 0; index--)); do
        [ -z "${running[${started[index]}]:-}" ] || stop "${started[index]}" || true
    done
    rm -rf "$work"
}
trap finish EXIT

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# expect CLAIM EXPECTED ACTUAL
expect() {
    [ "$2" = "$3" ] || fail "$1: expected '$2', got '$3'"
    echo "ok: $1"
}

# start NAME COMMAND…
start() {
    "${@:2}" >"$work/$1.log" 2>&1 &
    running[$1]=$!
    started+=("$1")
}

# Sends SIGTERM, and returns the exit code. bwrap forwards no signal, so its child gets it.
stop() {
    local pid=${running[$1]} target
    unset "running[$1]"
    target=$pid
    [ "$(ps -o comm= -p "$pid")" != bwrap ] || target=$(pgrep -P "$pid")
    kill "$target" 2>/dev/null
    wait "$pid"
}

# eventually CLAIM COMMAND…
eventually() {
    local deadline=$((SECONDS + 300)) name
    until "${@:2}" >"$work/last-attempt.log" 2>&1; do
        for name in "${!running[@]}"; do
            kill -0 "${running[$name]}" 2>/dev/null || fail "$1: $name has exited"
        done
        ((SECONDS < deadline)) || fail "$1: not within five minutes"
        sleep 1
    done
    echo "ok: $1"
}

# Copies the binary without its symbols, which halves the time to compress a debug build.
small_binary() {
    strip -o "$work/clicktally" "$CLICKTALLY_BIN"
}

# builds_reproducibly TARGET: makes it twice, at other times, in other folders and with other umasks, into $work/dist.
builds_reproducibly() {
    small_binary
    make --silent "$1" BINARY="$work/clicktally" DIST="$work/dist"
    touch "$work/clicktally"
    (umask 077 && TZ=Asia/Kolkata make --silent "$1" BINARY="$work/clicktally" DIST="$work/again" >/dev/null)
    expect "two builds are equal" "" "$(diff -r "$work/dist" "$work/again" 2>&1)"
}

# start_up BINARY NODES: runs `clicktally up`, and sets $url, $kafka and $database.
start_up() {
    start up "$1" up --nodes "$2" --http-port 0 --data-dir "$work/up" --print-env
    eventually "clicktally up is ready" grep -q ^DATABASE_URL= "$work/up.log"
    url=$(sed -n 's/^CLICKTALLY_URL=//p' "$work/up.log")
    kafka=$(sed -n 's/^CLICKTALLY_KAFKA=//p' "$work/up.log")
    database=$(sed -n 's/^DATABASE_URL=//p' "$work/up.log")
}

# Sets $kafka and $database for a cluster that the test starts itself. That cluster needs a topic prefix.
start_services() {
    start_up "$CLICKTALLY_BIN" 1
    psql --quiet "$database" -c 'CREATE DATABASE tested'
    database=${database%/*}/tested
}

# Calls a node with $key, if the test has set one.
api() {
    curl -fsS ${key:+--oauth2-bearer "$key"} "$@"
}

# create_campaign URL: campaign_1 has 100 USD, and pays 0.50 USD a click.
create_campaign() {
    eventually "a campaign is created" api -X PUT "$1/v1/campaigns/campaign_1" -d '{"advertiser_id": "acme",
        "budget": {"amount_micros": 100000000, "currency": "USD"}, "cost_per_click": {"amount_micros": 500000, "currency": "USD"}}'
}

# has_left URL MICROS
has_left() {
    api "$1/v1/budget/check" -d '{"campaign_id": "campaign_1"}' |
        jq -en "input | debug | .results[0].remaining.amount_micros == $2"
}

# counts_a_click URL_THAT_TAKES_IT URL_THAT_IS_ASKED
counts_a_click() {
    create_campaign "$1"
    eventually "the budget is whole" has_left "$2" 100000000
    eventually "a click is accepted" api "$1/v1/clicks" \
        -d '{"event_id": "e1", "campaign_id": "campaign_1", "ad_id": "ad_1", "timestamp": '"$(date +%s)}"
    eventually "the click is counted and charged" has_left "$2" 99500000
}
