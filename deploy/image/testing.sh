# shellcheck shell=bash disable=SC2034
# Runs the image without a container engine, for the tests of image and compose.
# shellcheck source=deploy/packages/testing.sh
source "$(dirname "${BASH_SOURCE[0]}")/../packages/testing.sh"
deploy/install-deps bubblewrap skopeo umoci

# Loopback addresses of this run alone, so that the usual ports are free on them.
network=127.$((RANDOM % 200 + 20)).$((RANDOM % 256))

# Unpacks the archive in $work/dist. Sets $sandbox to a command that runs a program as the image's configuration asks,
# read-only and without capabilities, and $entrypoint to that program. Options of bwrap may follow $sandbox.
unpack_image() {
    local user variable
    skopeo --insecure-policy copy --quiet "oci-archive:$(echo "$work"/dist/*.oci.tar)" "oci:$work/layout:tested"
    umoci unpack --rootless --image "$work/layout:tested" "$work/bundle"
    config=$(skopeo inspect --config "oci:$work/layout:tested" | jq .config)
    user=$(jq -r .User <<<"$config")
    entrypoint=$(jq -r '.Entrypoint[0]' <<<"$config")
    sandbox=(bwrap --ro-bind "$work/bundle/rootfs" / --proc /proc --dev /dev --tmpfs /tmp --ro-bind "$work/hosts" /etc/hosts
        --unshare-all --share-net --as-pid-1 --die-with-parent --cap-drop ALL --uid "${user%:*}" --gid "${user#*:}"
        --chdir "$(jq -r .WorkingDir <<<"$config")" --clearenv)
    for variable in $(jq -r '.Env[]' <<<"$config"); do
        sandbox+=(--setenv "${variable%%=*}" "${variable#*=}")
    done
}
