#!/usr/bin/env bash
# Runs inside the machine of ../test. It does only what the prose of the pages asks of their reader.
# shellcheck disable=SC2154 # The page defines $data.
set -euo pipefail
cd /srv/test
docs=/srv/project/docs/operating
public=https://clicks.example.com

# block PAGE TEXT: the page's first block of commands that has the text.
block() {
    awk -v text="$2" '/^```sh/ { inside = 1; found = ""; next }
        /^```/ && inside { inside = 0; if (index(found, text)) { printf "%s", found; exit } }
        inside { found = found $0 "\n" }' "$docs/$1.md" | grep '' || { echo "$1 has no block with $2" >&2; exit 1; }
}
follow() {
    local commands
    commands=$(block "$@")
    eval "$commands"
}
expect() {
    [ "$2" = "$3" ] || { echo "FAILED: $1: expected '$2', got '$3'" >&2; exit 1; }
    echo "ok: $1"
}
eventually() {
    local deadline=$((SECONDS + 300))
    until "${@:2}" >attempt.txt 2>&1; do
        ((SECONDS < deadline)) || { echo "FAILED: $1: $(<attempt.txt)" >&2; exit 1; }
        sleep 1
    done
    echo "ok: $1"
}
api() {
    curl -fsS --oauth2-bearer "$key" "$public$1" "${@:2}"
}
has_spent() {
    api /v1/campaigns/autumn/budget | jq -e "debug | .spent.amount_micros == $1 * 500000"
}
visit() {
    curl -sS -o /dev/null -w '%{http_code}' -A 'Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0' "$(<tracker.txt)&event_id=$1"
}
day() {
    date -u -d "$1 days ago" +%F
}
# invoice DAYS_AGO COMMAND…: bills that day with a command that ends in `billing`.
invoice() {
    local step
    for step in run reconcile finalize; do "${@:2}" "$step" --day "$(day "$1")" >/dev/null; done
    "${@:2}" issue --period "$(day "$1")..$(day "$1")" >/dev/null
}

# Stand-ins for DNS, Let's Encrypt and Maven Central.
printf '127.0.0.%s\n' '1 localhost clicks.example.com' 1{1..3} | sed -E 's/1([1-3])$/& node\1.example.com/' >/etc/hosts
live=/etc/letsencrypt/live/clicks.example.com
certbot() {
    local webroot hook
    while (($#)); do
        case $1 in -w) webroot=$2 ;; --deploy-hook) hook=$2 ;; esac
        shift
    done
    mkdir -p "$live" "$webroot/.well-known/acme-challenge"
    echo proof >"$webroot/.well-known/acme-challenge/token"
    expect "port 80 answers the challenge" proof "$(curl -fsS http://clicks.example.com/.well-known/acme-challenge/token)"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=clicks.example.com \
        -addext subjectAltName=DNS:clicks.example.com -keyout "$live/privkey.pem" -out "$live/fullchain.pem" 2>/dev/null
    eval "$hook"
    renewal=(-w "$webroot" --deploy-hook "$hook")
}
export CURL_CA_BUNDLE=$live/fullchain.pem

follow one-machine apt-get >install.txt
echo CLICKTALLY_CACHE=/srv >>/etc/clicktally/node.env
for text in public_url CLICKTALLY_BACKUP_TO certonly proxy_pass 'systemctl enable' 'as_service()'; do follow one-machine "$text"; done
printed_link() {
    journalctl -u clicktally-up -o cat | grep -o "$public/#sign-in=.*"
}
eventually "the journal has the operator's link" printed_link
key=$(<"$data/operator.key")
expect "a timer renews the certificate" enabled "$(systemctl is-enabled certbot.timer)"
certbot "${renewal[@]}"
eventually "nginx shows the renewed certificate" api /v1/cluster
expect "its parts listen on loopback alone" 127.0.0.1 \
    "$(ss -Hltnp | awk '/"(clicktally|java|postgres)"/ { print $4 }' | sed -E 's/\[::ffff:|]?:[0-9]+$//g' | sort -u)"
as_service clicktally doctor --config "$data/node-1.toml"
clicktally cluster status --token-file "$data/operator.key" | grep serving
PYTHONPATH=/srv/playwright python3 -B /srv/project/deploy/one-machine/tests/first_day.py "$(printed_link)" >tracker.txt
echo "ok: in the browser, the operator takes on an advertiser, who signs in by a link and sees the click"

api /v1/campaigns/past -X PUT -o /dev/null -d '{"advertiser_id": "acme", "effective_from": "2025-11-01T00:00:00Z",
    "budget": {"amount_micros": 100000000, "currency": "EUR"}, "cost_per_click": {"amount_micros": 500000, "currency": "EUR"}}'
for ago in 2 3; do
    for number in {1..20}; do
        echo '{"event_id": "'"$ago-$number"'", "campaign_id": "past", "ad_id": "old", "timestamp": "'"$(day $ago)T12:$((number + 10)):00Z"'"}'
    done | key=$(<"$data/ad-server.key") api /v1/clicks -o /dev/null -H 'content-type: application/x-ndjson' --data-binary @-
done
invoice 3 as_service clicktally billing --config "$data/node-1.toml"
first_invoice=$(api /v1/invoices/CT-000001.pdf | sha256sum)
payable=$(api /v1/invoices/CT-000001 | jq -ce .payable)

systemctl kill --signal KILL clicktally-up
eventually "it returns after a kill of all parts" has_spent 1
follow one-machine --with-archive >/dev/null
systemctl disable --now clicktally-up
expect "a visitor gets an error while it is down" 502 "$(visit down)"
expect "nginx's logs keep no visitor" "" "$(grep -r '127\.0\.0\.1' /var/log/nginx)"
rm -r /var/lib/clicktally
chown -R nobody: /var/backups/clicktally
follow one-machine CLICKTALLY_BACKUP_TO
follow one-machine 'chown -R'
eventually "it returns from the backups after a lost disk" has_spent 1
expect "the tracker still redirects" 302 "$(visit restored)"
eventually "and counts" has_spent 2
follow one-machine data.old >/dev/null
eventually "it returns in a new folder, as for a newer PostgreSQL" has_spent 2
rm -r "$data/node-1/raft"
follow one-machine --restore-from >/dev/null
eventually "it returns without its Raft log" has_spent 2

# The services of the cluster: a bucket, and the Kafka and PostgreSQL of a trial.
mkdir s3 cluster
printf '%s\n' AWS_ACCESS_KEY_ID=clicktally AWS_SECRET_ACCESS_KEY=clicktally-secret AWS_REGION=us-east-1 \
    AWS_ENDPOINT=http://127.0.0.1:8333 AWS_ALLOW_HTTP=true | tee -a /etc/clicktally/node.env >s3.env
# shellcheck disable=SC2046 # Each line is one word.
export $(<s3.env)
systemd-run --quiet -p EnvironmentFile=/srv/test/s3.env /srv/tools/bin/weed server -s3 -ip=127.0.0.1 -dir=/srv/test/s3 -volume.port=8079 \
    -volume.max=0 -s3.port.iceberg=0 -master.telemetry=false -master.volumePreallocate=false -master.volumeSizeLimitMB=256
systemd-run --quiet -E CLICKTALLY_CACHE=/srv -p StandardOutput=file:/srv/test/services.env \
    -p StandardError=journal clicktally up --nodes 1 --http-port 0 --print-env --data-dir /srv/test/services
eventually "S3 is healthy" curl -fsS http://127.0.0.1:8333/healthz
eventually "the cluster's Kafka and PostgreSQL run" grep DATABASE_URL= services.env
database=$(sed -n 's/^DATABASE_URL=//p' services.env)
psql --quiet "$database" -c 'CREATE DATABASE grown'

cd cluster
(follow deployment 'config init' && touch {kafka,postgres}.password && follow deployment 'cp access.toml') >/dev/null 2>&1
for n in 1 2 3; do
    cp "$data"/{access.toml,link-keys.toml,invoices.key} "node$n"
    sed -i -e '/^\[invoices\]/,$d' -e '/^\(replication\|tls\|user\|password_file\) =/d' \
        -e "s|/etc/clicktally|$PWD/node$n|; s|0\.0\.0\.0|127.0.0.1$n|; s|/var/lib/clicktally|$PWD/data$n|" \
        -e "s|^brokers = .*|brokers = '$(sed -n 's/^CLICKTALLY_KAFKA=//p' ../services.env)'\ntopic_prefix = 'grown.'|" \
        -e "s|^url = .*|url = '${database%/*}/grown'|; s|example-clicks/production|&/archive|" "node$n/node.toml"
    { sed -n '/^\[invoices\]/,$p' /etc/clicktally/up.toml && echo "key_file = '$PWD/node$n/invoices.key'"; } >>"node$n/node.toml"
done
cp node1/node.toml /etc/clicktally/node.toml
cd ..

expect "the last visitor before the move is redirected" 302 "$(visit last)"
# shellcheck disable=SC2034 # The page's next command uses it.
BACKUP=$(follow one-machine '--hand-over --backup-to' | tee /dev/stderr | sed -n 's/^backup *//p')
restore=$(follow one-machine 'clicktally restore' | tee /dev/stderr | grep -o 'restore = "\w*"')
for n in 1 2 3; do
    sed -i "/^\[cluster\]/a $restore" "cluster/node$n/node.toml"
    systemd-run --quiet --unit "clicktally-node$n" -p EnvironmentFile=/srv/test/s3.env clicktally node --config "$PWD/cluster/node$n/node.toml"
done
sed -i 's|127.0.0.1:8080|node2.example.com:8443|; s|proxy_pass http:|proxy_ssl_protocols TLSv1.3; proxy_pass https:|' /etc/nginx/conf.d/clicktally.conf
systemctl restart nginx
eventually "three nodes know every click, and take the operator's key" has_spent 3
expect "the pasted tracker reaches them" 302 "$(visit grown)"
eventually "and counts" has_spent 4
has_reported() {
    api "/v1/reports?campaign_id=autumn&from=$(day 1)&to=$(day -1)" | jq -e 'debug | [.rows[].clicks] | add == 4'
}
eventually "reports have the clicks of all three installations" has_reported
expect "the first invoice is the same" "$first_invoice" "$(api /v1/invoices/CT-000001.pdf | sha256sum)"
invoice 2 clicktally billing --config /etc/clicktally/node.toml
expect "an equal day of the old machine gets an equal invoice" "$payable" "$(api /v1/invoices/CT-000002 | jq -ce .payable)"
clicktally archive verify --config /etc/clicktally/node.toml
