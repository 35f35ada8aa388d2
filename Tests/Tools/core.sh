# `Tests/run core`: the tests of the main job. Sourced by Tests/run, whose functions and variables it uses.
# shellcheck shell=bash disable=SC2154
#
# These tests must pass on a demo build and without root, and may use no Python packages but those below.

CORE_UNIT_TESTS=(LogStoreTests RaftTests QuorumQueueTests)
CORE_SEEDS=13..15
CORE_BUG=ack-before-fsync
CORE_CONFORMANCE=(Tests/Conformance/test_{connection,consume,dead_letters,exchanges,publish,queue_arguments,queues}.py
    Tests/Conformance/test_{transactions,transient_queues}.py)
CORE_FAULTS=(Tests/Chaos/test_{chaos,recovery,rejoin}.py)
# shellcheck disable=SC2034 # Tests/run installs them.
CORE_PYTHON_PACKAGES=(pika pytest pytest-xdist websocket-client)

is_core_file() { [[ " ${CORE_CONFORMANCE[*]} ${CORE_FAULTS[*]} " == *" $1 "* ]]; }

# has_tests TARGETS: the executables are up to date, and the unit tests were built with these targets or with all.
has_tests() {
    local tests=$built/warrenPackageTests.xctest
    is_up_to_date "$tests" Tests/UnitTests Tests/Tools/{ClientExample,CostDriver,FuzzTargets,TestSeeds} &&
        grep -qxF -e all -e "$1" "$tests.checked" 2>/dev/null
}

build_core() {
    local targets
    targets=$(IFS=,; echo "warren,Simulator,${CORE_UNIT_TESTS[*]}")
    has_tests "$targets" || Cluster/build "$(any_kind)" "--only=$targets"
}

# The load that Cluster/demo leaves running takes more than a processor on a demo build.
pause_local_load() {
    # Without an executable, Cluster/load would build one.
    [[ -n ${WARREN_BINARY:-} || -x $built/warren ]] || return 0
    [[ $(Cluster/load --format json 2>/dev/null) == *'"running":true'* ]] || return 0
    echo "switching the local cluster's load off until the tests have ended"
    Cluster/load off >/dev/null || true
    has_paused_load=yes
}

resume_local_load() { [ "${has_paused_load:-no}" = no ] || Cluster/load on >/dev/null || true; }

# simulate_briefly SEEDS: begins as much simulation as suits a build that is not optimized.
simulate_briefly() {
    begin seeds when_idle run_seeds seeds simulate --seeds "$1" --for 8s
    begin planted when_idle run_planted_bugs "$CORE_BUG"
}

# Prints how many tests a running job has finished.
tests_so_far() {
    case $1 in
    unit) cat "$logs"/unit-*.out 2>/dev/null | grep -cE '^. Test .* (passed|failed) after' ;;
    conformance | chaos) sed -nE 's/^([.sFE]+).*/\1/p' "$logs/$1-core" 2>/dev/null | tr -d '\n' | wc -c ;;
    *) grep -c '^seed [0-9]* ' "$logs/$1" 2>/dev/null || echo 0 ;;
    esac | sed -n 1p
}

# Like finish, but it shows each job when it ends, and every ten seconds how far the others are.
finish_with_progress() {
    local name next=$((SECONDS + 10)) line
    while [ ${#running[@]} -gt 0 ]; do
        sleep 0.5
        line=''
        for name in "${!running[@]}"; do kill -0 "${running[$name]}" 2>/dev/null || finish "$name"; done
        [[ $SECONDS -ge $next && ${#running[@]} -gt 0 ]] || continue
        next=$((SECONDS + 10))
        for name in "${!running[@]}"; do line+="${line:+, }$name $(tests_so_far "$name" || true)"; done
        printf '   %dm%02ds, tests finished in the running jobs: %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$line"
    done
}

# The two clusters are kept apart by their ports, because network namespaces would need root.
run_core() {
    prepare_clients
    stamp "testing the core of a $(built_kind) build"
    local offset=${WARREN_PORT_OFFSET:-100}
    rm -f "$logs"/{conformance-core,chaos-core,seeds}
    WARREN_PORT_OFFSET=$offset begin conformance run_suite conformance core "${CORE_CONFORMANCE[@]}"
    WARREN_PORT_OFFSET=$((offset + 100)) begin chaos run_suite chaos core "${CORE_FAULTS[@]}"
    begin unit when_idle run_packages unit-core unit_tests_in_turn "${CORE_UNIT_TESTS[@]}"
    simulate_briefly $CORE_SEEDS
    finish_with_progress
    check_skips "$logs"/*.xml
}
