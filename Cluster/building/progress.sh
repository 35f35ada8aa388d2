# The progress line of Cluster/build. Sourced, not run.
# shellcheck shell=bash

minutes_and_seconds() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# last_step LOG: prints SwiftPM's counter as ", step 12 of 865".
last_step() { tail -n 50 "$1" | sed -n 's|^\[\([0-9]*\)/\([0-9]*\)\].*|, step \1 of \2|p' | tail -n 1; }

# start_progress NAME KIND LOG: rewrites one line on a terminal, and prints a line a minute elsewhere.
start_progress() {
    (
        while kill -0 $$ 2>/dev/null; do
            line="building $1 ($2 build): $(minutes_and_seconds $SECONDS)$(last_step "$3")"
            if [ -t 2 ]; then
                printf '\r%s\033[K' "$line"
            elif [ $SECONDS -ge "${next:-0}" ]; then
                echo "$line"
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
