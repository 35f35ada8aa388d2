# shellcheck shell=bash disable=SC2154 # Tests/cost sets $directory, which holds the executable.
# The growth modes of Tests/cost.

# Tenths of the factor by which the instructions may grow when the size grows tenfold.
ratio_limit=125
# Microseconds of processor time that one turn of the event loop may take.
turn_limit=100000

# time_row ROW: prints the row, its size, and the microseconds of the small run, the large run and the longest turn.
time_row() {
    rm -rf "$directory/data" && mkdir "$directory/data"
    "$directory/cost" growth-time "$directory/data" "$1" >"$directory/times" || { cat "$directory/times" >&2; return 1; }
    cat "$directory/times"
}

# longest_turn ROW: prints the microseconds of the row's longest turn. A busy machine can only make a turn take longer,
# so a run above the limit is repeated, and the best of three counts.
longest_turn() {
    local times best=
    for _ in 1 2 3; do
        times=$(time_row "$1") || return
        [ -n "$best" ] && [ "$best" -le "${times##* }" ] || best=${times##* }
        [ "$best" -gt $turn_limit ] || break
    done
    echo "$best"
}

# count_rows ROW...: leaves the instructions of each row's small and large run in profile.1, profile.2 and so on. One
# process runs all rows, because valgrind takes seconds to start.
count_rows() {
    mkdir "$directory/counted"
    valgrind --tool=callgrind --callgrind-out-file="$directory/profile" --dump-line=no \
        --zero-before='*beginMeasurement*' --dump-before='*endMeasurement*' \
        "$directory/cost" growth-count "$directory/counted" "$@" >"$directory/out" 2>&1 ||
        { cat "$directory/out" >&2; return 1; }
    rm -rf "$directory/counted"
    [ -f "$directory/profile.$((2 * $#))" ] && [ ! -f "$directory/profile.$((2 * $# + 1))" ] ||
        die "callgrind did not write exactly two profiles for each row"
}

instructions() { sed -n 's/^totals: //p' "$directory/profile.$1"; }

check_growth() {
    local row number=0 failures=0 ratio turn verdict
    count_rows "$@"
    for row in "$@"; do
        number=$((number + 2)) verdict=
        ratio=$(($(instructions $number) * 10 / $(instructions $((number - 1)))))
        turn=$(longest_turn "$row")
        [ $ratio -le $ratio_limit ] || verdict+=", GROWS TOO FAST"
        [ "$turn" -le $turn_limit ] || verdict+=", STALLS"
        [ -z "$verdict" ] || failures=$((failures + 1))
        printf '%-26s %3d.%d times the instructions, longest turn %4d ms%s\n' "$row" $((ratio / 10)) $((ratio % 10)) \
            $((turn / 1000)) "$verdict"
    done
    echo "$(($# - failures)) passed, $failures failed"
    [ $failures -eq 0 ]
}

print_growth_table() {
    local row
    echo '| row | sizes | small, ms | large, ms | ratio | longest turn, ms |'
    echo '|---|---|---|---|---|---|'
    for row in "$@"; do
        time_row "$row" | awk '{
            printf "| %s | %d / %d | %.1f | %.1f | %.1f | %.1f |\n", $1, $2 / 10, $2, $3 / 1e3, $4 / 1e3, $4 / $3, $5 / 1e3
        }'
    done
}
