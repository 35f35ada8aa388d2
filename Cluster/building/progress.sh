# The progress line of Cluster/build. Sourced, not run.
# shellcheck shell=bash
#
# SwiftPM's own counter says little: 500 of its steps are small C files, and one Swift module can take a minute. The
# estimate therefore weighs each module by its compile time in Cluster/building/module-times.

minutes_and_seconds() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# expected_work TARGETS KIND PREVIOUS_KIND: prints "MODULE SECONDS" for each module that has yet to be compiled.
expected_work() {
    local module demo quick full debug owner users modules=.build/release/Modules seconds
    [ "$2" != debug ] || modules=.build/debug/Modules
    while read -r module demo quick full debug owner users; do
        [[ $module != \#* && ($1 == all || ,$1, =~ ,(${users// /|}),) ]] || continue
        # Demo and quick builds compile the libraries alike.
        if [[ $2 == debug || $2 == "$3" || ($owner == library && $2/$3 == @(demo/quick|quick/demo)) ]]; then
            [ ! -e "$modules/${module/CNIOBoringSSL/NIOSSL}.swiftmodule" ] || continue
        fi
        case $2 in
        demo) seconds=$demo ;;
        quick) seconds=$quick ;;
        full) seconds=$full ;;
        debug) seconds=$debug ;;
        esac
        echo "$module $seconds"
    done <Cluster/building/module-times
}

# estimate WORK LOG ELAPSED: prints ", 40 %, about 3 min left", or nothing when only changed files are compiled.
estimate() {
    awk -v elapsed="$3" -v cores="$(nproc)" '
        NR == FNR { if (NF) { seconds[$1] = $2; total += $2 }; next }
        $2 != "Compiling" { next }
        $3 ~ /\.cc$/ { finished += seconds["CNIOBoringSSL"] / 283 }
        !counted[$3]++ { finished += seconds[$3] }
        END {
            if (total == 0) exit
            # A module is reported only when it is complete, but at least one core has been working meanwhile.
            if (finished < 0.8 * elapsed) finished = 0.8 * elapsed
            if (finished > 0.99 * total) finished = 0.99 * total
            # The recorded speed counts as one minute of observation, which steadies the first estimates. The chain of
            # dependencies keeps no more than about three cores busy.
            rate = (finished + 60 * (cores < 3 ? cores : 3) * 0.85) / (elapsed + 60)
            left = (total - finished) / rate
            printf ", %d %%, %s left", 100 * finished / total,
                left < 45 ? "under a minute" : sprintf("about %d min", (left + 30) / 60)
        }' <(echo "$1") "$2"
}

# start_progress NAME KIND WORK LOG: rewrites one line on a terminal, and prints a line a minute elsewhere.
start_progress() {
    (
        while kill -0 $$ 2>/dev/null; do
            line="building $1 ($2 build): $(minutes_and_seconds $SECONDS)"
            if [ -t 2 ]; then
                printf '\r%s\033[K' "$line$(estimate "$3" "$4" $SECONDS)"
            elif [ $SECONDS -ge "${next:-0}" ]; then
                echo "$line$(estimate "$3" "$4" $SECONDS)"
                next=$((SECONDS + 60))
            fi
            sleep 1 >/dev/null 2>&1
        done >&2
    ) 9>&- &
    progress=$!
    trap stop_progress EXIT
}

stop_progress() {
    trap - EXIT
    kill "$progress" 2>/dev/null || true
    wait "$progress" 2>/dev/null || true
    [ ! -t 2 ] || printf '\r\033[K' >&2
}
