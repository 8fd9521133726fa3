# shellcheck shell=bash disable=SC2034
# What the builds of packages and image share. Their arguments are BINARY and the FOLDER for the results.
# The results depend only on the binary, the commit and the Debian packages of this machine.
set -euo pipefail
export LC_ALL=C TZ=UTC
umask 022

[ $# -eq 2 ] || { echo "usage: $0 BINARY FOLDER" >&2; exit 1; }
command -v dpkg >/dev/null || { echo "Packages and the image can be built only on Debian or Ubuntu." >&2; exit 1; }
[ -f "$1" ] || { echo "There is no file $1. Name a clicktally binary, or leave out BINARY to build one." >&2; exit 1; }
binary=$(realpath "$1")
read -r name release _ < <("$binary" --version) || true
[ "${name:-}" = clicktally ] || { echo "$1 is not a clicktally binary that runs on this machine." >&2; exit 1; }
mkdir -p "$2"
out=$(realpath "$2")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if [ -e .git ]; then
    commit=$(git rev-parse HEAD)
    : "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct)}"
else
    commit=unknown
fi
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:?"outside a git clone, set it to the time of the sources in seconds since 1970"}
# The time comes before the commit, so that apt sorts the versions.
version=$release-$(date -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S).${commit:0:8}
architecture=$(dpkg --print-architecture)

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# Installs the binary and its licences below a prefix. Function names stay in the binary, for backtraces.
install_program() {
    mkdir -p "$1/bin" "$1/share/doc/clicktally"
    objcopy --strip-debug "$binary" "$1/bin/clicktally"
    chmod 755 "$1/bin/clicktally"
    install -m 644 LICENSE "$1/share/doc/clicktally/copyright"
    install -m 644 billing/forms/fonts/LICENSE "$1/share/doc/clicktally/copyright.noto-sans"
    install -m 644 api/src/dashboard/cldr/LICENSE "$1/share/doc/clicktally/copyright.unicode-cldr"
}

# tar, without anything of the build machine: order, times, owners.
stable_tar() {
    tar --format=gnu --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner "$@"
}
