# Shared by the scripts of Cluster/, Chaos/ and Tests/: places, ports, the build. Sourced, not run.
set -euo pipefail
# Left to itself, bash forgets a Ctrl-C that comes while a command ends without it (its manual, SIGNALS).
trap 'trap - INT; kill -INT $$' INT

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
CLUSTER_DIR=${WARREN_CLUSTER_DIR:-$ROOT/.cluster}
PORT_OFFSET=${WARREN_PORT_OFFSET:-0}

die() { echo "${0##*/}: $*" >&2; exit 1; }
[[ $PORT_OFFSET =~ ^(0|[1-9][0-9]{0,4})$ && $PORT_OFFSET -le 30000 ]] ||
    die "WARREN_PORT_OFFSET must be a number from 0 to 30000"

# help_if_asked "$@": prints the comment block at the top of the calling script.
help_if_asked() {
    local argument
    for argument in "$@"; do
        case $argument in
        -h | --help)
            sed -n '2,/^[^#]/{/^# shellcheck /d; /^#/s/^# \{0,1\}//p}' "$0"
            exit 0
            ;;
        esac
    done
}

amqp_port() { echo $((5671 + $1 + PORT_OFFSET)); }
amqps_port() { echo $((5660 + $1 + PORT_OFFSET)); }
# client_port BASE N: a port that the offset takes past 65535 is 30000 lower.
client_port() { echo $(($1 + $2 + PORT_OFFSET - ($1 + $2 + PORT_OFFSET > 65535 ? 30000 : 0))); }
stomp_port() { client_port 61612 "$1"; }
stomp_tls_port() { client_port 61600 "$1"; }
stream_port() { client_port 5551 "$1"; }
stream_tls_port() { client_port 5540 "$1"; }
mqtt_port() { client_port 1882 "$1"; }
mqtt_tls_port() { client_port 8882 "$1"; }
web_mqtt_port() { client_port 15700 "$1"; }
web_stomp_port() { client_port 15710 "$1"; }
web_amqp_port() { client_port 15720 "$1"; }
http_port() { echo $((15671 + $1 + PORT_OFFSET)); }
peer_port() { echo $((25671 + $1 + PORT_OFFSET)); }
http_address() { echo "http://127.0.0.1:$(http_port "$1")"; }
node_dir() { echo "$CLUSTER_DIR/node-$1"; }

# The numbers of all nodes that have a directory, including those that were removed from the cluster. One per line.
configured_nodes() {
    local dir
    for dir in "$CLUSTER_DIR"/node-*/; do
        [ ! -f "$dir/warren.conf" ] || basename "$dir" | sed 's/node-//'
    done | sort -n
}

# is_removed N: refresh_membership has found that the node is no longer a member.
is_removed() { [ -e "$(node_dir "$1")/removed" ]; }

# The numbers of the cluster's members, one per line. They need not be consecutive.
cluster_nodes() {
    local node
    for node in $(configured_nodes); do is_removed "$node" || echo "$node"; done
}

require_cluster() { [ -n "$(cluster_nodes)" ] || die "there is no cluster; start one with Cluster/up"; }

require_node() {
    [[ ${1:-} =~ ^[1-9][0-9]*$ ]] || die "expected a node number, not '${1:-}'"
    [ -f "$(node_dir "$1")/warren.conf" ] && return
    require_cluster
    die "there is no node $1; the cluster has nodes $(cluster_nodes | xargs)"
}

require_member() {
    require_node "${1:-}"
    ! is_removed "$1" || die "node $1 was removed from the cluster; the cluster has nodes $(cluster_nodes | xargs)"
}

# `warren failover` and `warren storm` identify a node by its position in their list of addresses, which differs from
# its number once a lower node has been removed. A script that they run translates between the two. It clears the
# variable, because it passes real numbers to the scripts that it runs in turn.
NODES_BY_POSITION=${WARREN_NODES_BY_POSITION:-no}
unset WARREN_NODES_BY_POSITION

# Call this directly before executing one of those two commands.
number_nodes_by_position() {
    local nodes
    mapfile -t nodes < <(cluster_nodes)
    [ "${nodes[-1]}" -ne ${#nodes[@]} ] || return 0
    export WARREN_NODES_BY_POSITION=yes
    echo "The results refer to the cluster's nodes ${nodes[*]} as nodes $(seq -s ' ' ${#nodes[@]})." >&2
}

# node_argument WORD: the number of the node that the caller means.
node_argument() {
    if [[ $NODES_BY_POSITION = yes && $1 =~ ^[1-9]$ ]]; then cluster_nodes | sed -n "$1p"; else echo "$1"; fi
}

# node_result N: how the caller refers to node N.
node_result() {
    if [ "$NODES_BY_POSITION" = yes ]; then cluster_nodes | sed -n "/^$1\$/="; else echo "$1"; fi
}

# members_according_to N: the members that node N knows, one per line. Prints nothing if it does not answer.
members_according_to() {
    warren cluster status --format json --request-timeout 3 --node "$(http_address "$1")" 2>/dev/null |
        grep -oE '"id": ?[0-9]+' | grep -oE '[0-9]+' | sort -n || true
}

# Asks a running node for the membership, and records which nodes 'warren cluster forget' has removed. The record lets
# the scripts skip those nodes even while the cluster is down.
refresh_membership() {
    local asked pid members node attempt
    for asked in $(cluster_nodes); do
        pid=$(node_pid "$asked") && [ "$(process_state "$pid")" != T ] || continue
        [ "$(members_according_to "$asked")" != "$(cluster_nodes)" ] || return 0
        # A node that is starting or partitioned may know an old membership.
        warren check ready --request-timeout 3 --node "$(http_address "$asked")" >/dev/null 2>&1 || continue
        # With another WARREN_PORT_OFFSET, the address can belong to a node of another cluster.
        warren cluster status --format json --request-timeout 3 --node "$(http_address "$asked")" 2>/dev/null |
            grep -E "\"os_pid\": ?\"$pid\"" >/dev/null || continue
        members=$(members_according_to "$asked")
        [ -n "$members" ] || continue
        for node in $(configured_nodes); do
            # A process that is not a member is either about to join or about to exit.
            for attempt in {1..20}; do
                ! grep -qx "$node" <<<"$members" && node_pid "$node" >/dev/null || break
                sleep 0.1
                members+=$'\n'$(members_according_to "$asked")
            done
            if grep -qx "$node" <<<"$members"; then
                rm -f "$(node_dir "$node")/removed"
            elif ! node_pid "$node" >/dev/null; then
                touch "$(node_dir "$node")/removed"
            fi
        done
        return 0
    done
}

# The pid of a running node; fails when it does not run.
node_pid() {
    local pid
    pid=$(cat "$(node_dir "$1")/pid" 2>/dev/null) || return 1
    [ -r "/proc/$pid/stat" ] && grep -qz -- "$(node_dir "$1")/warren.conf" "/proc/$pid/cmdline" 2>/dev/null || return 1
    # A zombie waits for its parent and serves nobody.
    [ "$(process_state "$pid")" != Z ] || return 1
    echo "$pid"
}

# await_release N: a process that has ended holds the node's data until its last write has returned.
await_release() {
    local lock
    lock=$(node_data "$1")/lock
    [ ! -e "$lock" ] || flock --shared --wait 10 "$lock" true || die "$(node_data "$1") is still in use"
}

# The state of a process as in proc(5): T is stopped, Z a zombie.
process_state() { sed 's/^.*) //' "/proc/$1/stat" 2>/dev/null | cut -d' ' -f1; }

node_state() { process_state "$(cat "$(node_dir "$1")/pid")"; }

# --- A node's own disk: its data on a loop-mounted ext4, so that a script can fill or freeze it and nothing else.

node_data() { echo "$(node_dir "$1")/data"; }
has_data() { [ -e "$(node_data "$1")/store" ] || [ -e "$(node_image "$1")" ]; }
node_image() { echo "$(node_dir "$1")/disk.img"; }
has_own_disk() { mountpoint -q "$(node_data "$1")"; }

# as_root COMMAND...: as it is for root, else by sudo when that asks for no password.
as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -n "$@"; fi
}

can_be_root() { [ "$(id -u)" -eq 0 ] || { command -v sudo >/dev/null && sudo -n true 2>/dev/null; }; }

# require_root WHAT: exits unless the script can act as root. WHAT is a clause such as "a disk can be frozen".
require_root() { can_be_root || die "$1 only by root; run the script as root or with passwordless sudo"; }

# Mounts the disk that a node was given, if it was given one. Nothing is left in the directory below: a node that starts
# without the mount must find no older copy of its data.
mount_own_disk() {
    [ -f "$(node_image "$1")" ] && ! has_own_disk "$1" || return 0
    require_root "a node's disk can be mounted"
    rm -rf "$(node_data "$1")"
    mkdir "$(node_data "$1")"
    as_root mount -o loop "$(node_image "$1")" "$(node_data "$1")" || die "cannot mount the disk of node $1"
}

# Takes the mount away; the data stays in the image.
unmount_own_disk() {
    has_own_disk "$1" || return 0
    local attempt
    # The last threads of a node that was killed may keep files open for a moment.
    for attempt in {1..50}; do
        ! as_root umount "$(node_data "$1")" 2>/dev/null || return 0
        sleep 0.1
    done
    die "cannot unmount $(node_data "$1")"
}

# give_own_disk N: moves a node's data to a file system of its own, of 1 GiB, or of four times the data when that is
# more. A node that runs is stopped for it and started again.
give_own_disk() {
    local node=$1 dir data image used size was_running=no
    require_root "a node's disk can be mounted"
    mount_own_disk "$node"
    if has_own_disk "$node"; then return 0; fi
    command -v mkfs.ext4 >/dev/null || die "mkfs.ext4 is missing; on Debian and Ubuntu: apt-get install e2fsprogs"
    dir=$(node_dir "$node") data=$(node_data "$node") image=$(node_image "$node")
    if node_pid "$node" >/dev/null; then was_running=yes; fi
    [ $was_running = no ] || "$ROOT/Cluster/node" "$node" stop
    mkdir -p "$data"
    used=$(du -sm "$data" | cut -f1)
    size=$((used * 4 > 1024 ? used * 4 : 1024))
    # Under another name until it is whole: a script that ends in between changes nothing.
    rm -rf "$image.new" "$dir/disk.mount"
    truncate -s "${size}M" "$image.new"
    mkfs.ext4 -q -F -m 0 "$image.new"
    mkdir "$dir/disk.mount"
    as_root mount -o loop "$image.new" "$dir/disk.mount" || die "cannot mount a loop device on this machine"
    as_root rmdir "$dir/disk.mount/lost+found"
    as_root chown "$(id -u):$(id -g)" "$dir/disk.mount"
    cp -a "$data/." "$dir/disk.mount/"
    # This copy is the latest state, so the node need not wait for all others to verify it.
    rm -f "$dir/disk.mount/stamp"
    as_root umount "$dir/disk.mount"
    rmdir "$dir/disk.mount"
    sync -f "$image.new"
    mv "$image.new" "$image"
    mount_own_disk "$node"
    echo "Moved the data of node $node to its own file system ($size MiB, $image)."
    [ $was_running = no ] || "$ROOT/Cluster/node" "$node" start
}

# The HTTP addresses of all members, comma-separated, for the --node option.
http_addresses() {
    local node list=
    for node in $(cluster_nodes); do list+="${list:+,}$(http_address "$node")"; done
    echo "$list"
}

# The executable: $WARREN_BINARY, or the release build.
warren_binary() {
    if [ -n "${WARREN_BINARY:-}" ]; then
        [ -x "$WARREN_BINARY" ] || die "WARREN_BINARY=$WARREN_BINARY is not an executable"
        echo "$WARREN_BINARY"
        return
    fi
    [ -x "$ROOT/.build/release/warren" ] || die "warren has not been built; run Cluster/build or Cluster/up"
    echo "$ROOT/.build/release/warren"
}

# is_up_to_date EXECUTABLE: it exists, and nothing has changed since its last build began. The scripts record that moment
# in EXECUTABLE.checked: the executable's own time would hide an edit made during the build.
is_up_to_date() {
    local since=$1
    [ -x "$1" ] || return 1
    [ ! -e "$1.checked" ] || since=$1.checked
    # A first build writes Package.resolved itself.
    [[ ! $ROOT/Package.resolved -nt $1 || ! $ROOT/Package.resolved -nt $since ]] || return 1
    [ -z "$(find "$ROOT/Package.swift" "$ROOT/Sources" -name '*.docc' -prune -o -newer "$since" -print -quit)" ]
}

# Builds the executable unless one was given or nothing has changed since.
build_warren() {
    [ -n "${WARREN_BINARY:-}" ] || is_up_to_date "$ROOT/.build/release/warren" || "$ROOT/Cluster/build"
}

warren() { "$(warren_binary)" "$@"; }

# What the Swift toolchain needs of a Debian or Ubuntu system to build the project.
build_packages() {
    echo "git ca-certificates pkg-config binutils libc6-dev libgcc-12-dev libstdc++-12-dev libxml2-dev libcurl4-openssl-dev zlib1g-dev libncurses6 libedit2 liblz4-dev libpcre2-dev libssl-dev libsqlite3-0 tzdata procps"
}

# install_packages [EXTRA...]: installs what is missing, says which; names the exact command where it cannot.
install_packages() {
    command -v swift >/dev/null || die "no Swift toolchain on the PATH: install Swift 6.2 or newer from https://swift.org/install"
    command -v dpkg-query >/dev/null || return 0
    local package missing=()
    for package in $(build_packages) "$@"; do
        dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    local sudo=()
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null || die "packages are missing; as root run: apt-get install -y ${missing[*]}"
        sudo=(sudo)
    fi
    echo "installing packages: ${missing[*]}" >&2
    # The tests start their own slapd. Without a configuration, the package starts no service.
    [[ " ${missing[*]} " != *" slapd "* ]] ||
        echo "slapd slapd/no_configuration boolean true" | "${sudo[@]}" debconf-set-selections
    "${sudo[@]}" apt-get update -qq >&2 &&
        "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >&2 ||
        die "cannot install the missing packages; run: apt-get install -y ${missing[*]}"
}
