#!/bin/bash
# Removes the nodes whose pods a StatefulSet of $REPLICAS pods no longer has. A failure stops the upgrade or rollback
# before Kubernetes deletes any pod. It is safe to interrupt this script and to run it again.
set -euo pipefail

refuse() { echo "Refused: $*" >&2; exit 1; }
resolves() { getent ahosts "$1." >/dev/null; }

# ask ORDINAL ARGUMENT...
ask() {
    warren "${@:2}" --node "$SCHEME://$NAME-$1.$DOMAIN:$PORT" ${CA_FILE:+"--cacert=$CA_FILE"} \
        --user="${ADMIN_USER:-}" --password-file=- <<<"${ADMIN_PASSWORD:-}"
}
is_ready() { ask "$1" check ready >&2; }

# Prints the members' ordinals, highest first. Only a ready node is asked, because another may have an outdated list.
list_members() {
    local ordinal table
    for ((ordinal = 0; ordinal < REPLICAS; ordinal++)); do
        is_ready "$ordinal" || continue
        # The command also fails if a member is down.
        table=$(ask "$ordinal" cluster status --request-timeout 30) || true
        if sed -nE "s/^$NAME-([0-9]+)[ @].*/\1/p" <<<"$table" | sort -rn | grep .; then return; fi
    done
    return 1
}

# remove ORDINAL
remove() {
    ask 0 cluster forget "$NAME-$1" --timeout "$TIMEOUT" || refuse "$NAME-$1 could not be removed."
    # The node votes on the metadata until it exits.
    local deadline=$((SECONDS + 120))
    while ask "$1" check alive &>/dev/null; do
        ((SECONDS < deadline)) || refuse "$NAME-$1 was removed, but is still running."
        sleep 1
    done
    echo "Once its pod is gone, run: kubectl delete pvc data-$NAME-$1 --namespace $NAMESPACE"
}

# listens ORDINAL PORT. The NetworkPolicy may drop the packets.
# shellcheck disable=SC2016
listens() { timeout 3 bash -c ': <"$1"' - "/dev/tcp/$NAME-$1.$DOMAIN/$2" 2>/dev/null; }

# A cluster without a ready node must accept a repair, such as another image or more memory, unless that deletes pods or
# splits the cluster. Argo CD also runs this hook before the first installation.
check_repair() {
    local ordinal reason="no node lists the cluster's members"
    local advice="If this change alters neither replicas nor TLS, apply it with --no-hooks."
    resolves "kubernetes.default.svc.$CLUSTER_DOMAIN" || refuse "DNS does not answer for $CLUSTER_DOMAIN."
    for ((ordinal = 0; ordinal < MAX_REPLICAS; ordinal++)); do
        resolves "$NAME-$ordinal.$DOMAIN" || continue
        ((ordinal < REPLICAS)) || refuse "$reason, so $NAME-$ordinal cannot be removed. Repair the cluster first."
        if ask "$ordinal" check alive >&2; then
            ! is_ready "$ordinal" || refuse "$reason, although $NAME-$ordinal is ready. Check the login. $advice"
        elif listens "$ordinal" 15672 || listens "$ordinal" 15671; then
            refuse "$reason, and $NAME-$ordinal does not answer with these TLS settings. $advice"
        fi
    done
}

# As a dependency, chart 0.1.0 named its objects after the release. Under Argo CD, the templates cannot look that up.
if [ -n "${FORMER_NAME:-}" ] && resolves "$FORMER_NAME-nodes.${DOMAIN#*.}" && ! resolves "$DOMAIN"; then
    refuse "an empty cluster would replace $FORMER_NAME. To keep it, use" \
        "--set ${VALUES_PREFIX}fullnameOverride=$FORMER_NAME. To add a second cluster, set that value to $NAME."
fi

while true; do
    if ! members=$(list_members); then
        check_repair
        echo "No node is ready, and no surplus pod is running."
        exit
    fi

    staying=() next=''
    for ordinal in $members; do
        if ((ordinal < REPLICAS)); then
            staying+=("$ordinal")
        # Failed nodes go first, because the majority may need every running node while they are members.
        elif [ -z "$next" ] || ! is_ready "$ordinal"; then
            next=$ordinal
        fi
    done
    [ -n "$next" ] || break
    ((SCALE_DOWN_TO == REPLICAS)) || refuse "this would shrink the cluster to $REPLICAS nodes." \
        "To keep the nodes, upgrade with --set ${VALUES_PREFIX}replicas=$((${members%%[!0-9]*} + 1))." \
        "To remove them for good, upgrade with" \
        "--set ${VALUES_PREFIX}replicas=$REPLICAS,${VALUES_PREFIX}scaleDownTo=$REPLICAS"
    ((${#staying[@]} >= 3)) || refuse "fewer than three members would remain."
    for ordinal in "${staying[@]}"; do
        is_ready "$ordinal" || refuse "$NAME-$ordinal must be ready before a node is removed."
    done
    remove "$next"
done
echo "All members are among the first $REPLICAS pods."
