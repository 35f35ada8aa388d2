/* When a restarted node may vote, although its disk may have been restored from a snapshot that leaves no trace. Each
   step names the nodes that take part, so any link may be cut at any time. An election and its commit are one step, and
   a log is its number of entries. Uncommitted entries, votes, changes of membership and new directories are left out.

   No confirmed message may be lost, with two exceptions. Either the machine was restored with its memory. Or the
   snapshot is from the node's last count of contact with a peer that it hears at its start, or from its next W counts
   of work, and it hears no peer that has the message. A graceful stop of that peer, while the node runs, ends the
   second exception. Neither applies to a copy, or while the disk or the memory could know of the rollback. Ghosts
   decide this, and the rule never reads them.

   WITHOUT names one part to drop:
   WITNESSES    all of them: a restarted node votes unless a peer or the copy stamp objects, as in 0.5.0
   EXCEPTIONS   the two exceptions
   MEMORY       a node whose memory is ahead of its log waits for all peers
   ERASURE      a node that stops gracefully while a majority goes on erases the counts of its running peers
   IDLING       a count also advances in an idle majority
   SENDERS      only the counts of trusted nodes are stored
   MARK         a known rollback is marked on the disk, until the node has caught up
   REPORTS      a node supports no candidate whose log is behind one that it heard of at its start
   CATCHING_UP  until its logs have reached those reports, a trusted node gains no witness and keeps its mark
   MAJORITY     a node and its witnesses must be a majority

   Other settings:
   SINGLE    one trusted witness is enough, which Warren rejects: it is unsafe if two of five disks are restored
   TAGS      a count that is reached again after a restore differs from the first, which matters at a second restore
   RESTORES  how often a disk is restored
   DISKS     1: node 0 is restored at any moment. 2: nodes 0 and 1 of five are, in the sequence in `operator`
   DETAILED  the number of nodes that follow the rule. The others are intact and always trusted, which allows them more
   QUEUE     the members of a second group, as bits
   ROWS      runs only these sequences, from number FIRST on, without cut links:
             1  Processes stop and start without a reboot. Any majority serves.
             2  Node 2 is down, and node 0 reboots. Nodes 0 and 1 serve.
             3  All lose power within two counts, and node 2 never returns. Nodes 0 and 1 serve.
             4  Node 2 is down, and the others reboot in any order. They serve.
             5  Node 2 stops, and the others go on. They stop, and node 0 is restored. Nodes 0 and 2 wait for node 1.
             6  The same with a reboot and no restore.
             7  Node 1 refuses the restored node 0, and stops. Node 0 restarts, and still does not vote.
             8  As 5, with a graceful stop of node 2 and a snapshot at once.

   holds: -DRESTORES=1
   holds: -DFIRST=1 -DROWS=4 -DW=4 -DRESTORES=0
   holds: -DFIRST=5 -DROWS=8
   holds: -DN=5 -DDISKS=2
   fails: -DWITHOUT=WITNESSES
   fails: -DWITHOUT=EXCEPTIONS
   fails: -DWITHOUT=MEMORY
   fails: -DWITHOUT=ERASURE -DFIRST=8 -DROWS=8
   fails: -DWITHOUT=IDLING
   fails: -DWITHOUT=SENDERS
   fails: -DWITHOUT=MARK
   fails: -DWITHOUT=REPORTS
   fails: -DWITHOUT=CATCHING_UP
   fails: -DN=5 -DDISKS=2 -DWITHOUT=MAJORITY
   fails: -DN=5 -DDISKS=2 -DSINGLE=1
   fails: -DRESTORES=2 -DTAGS=0 */
#ifndef N
#define N 3
#endif
#ifndef W
#define W 2  /* A peer is a witness if it has stored one of the node's last W counts. */
#endif
#ifndef ENTRIES
#define ENTRIES 1
#endif
#ifndef DISKS
#define DISKS 1
#endif
#ifndef RESTORES
#define RESTORES 1
#endif
#ifndef SINGLE
#define SINGLE 0
#endif
#ifndef TAGS
#define TAGS 1
#endif
#ifndef QUEUE
#define QUEUE 0
#endif
#ifndef ROWS
#define ROWS 0
#endif
#ifndef FIRST
#define FIRST 1
#endif
#ifndef DETAILED
#define DETAILED (ROWS -> N : DISKS)
#endif
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define WITNESSES 1
#define EXCEPTIONS 2
#define MEMORY 3
#define ERASURE 4
#define IDLING 5
#define SENDERS 6
#define MARK 7
#define REPORTS 8
#define CATCHING_UP 9
#define MAJORITY 10
#define HAS(part) (WITHOUT != part)

#define DOWN 0
#define UNWITNESSED 1
#define OUTDATED 2
#define REFUSED 3
#define TRUSTED 4
#define EMPTY 0
#define MATCHES 1
#define AHEAD 2

#if N == 3
#define ALL 7
#else
#define ALL 31
#endif
#if QUEUE
#define GROUPS 2
#else
#define GROUPS 1
#endif
#define MEMBERS(g) ((g) == 0 -> ALL : QUEUE)
#define IN(set, n) (((set) >> (n)) & 1)
#define ADD(set, n) set = set | 1 << (n)
#define DROP(set, n) set = set & ~(1 << (n))
#define RAISE(a, b) a = (a < b -> b : a)
#define SIZE(set) (IN(set, 0) + IN(set, 1) + IN(set, 2) + IN(set, 3) + IN(set, 4))
#define QUORUM(set, g) (2 * SIZE((set) & MEMBERS(g)) > SIZE(MEMBERS(g)))
#define AT(n, g) ((n) * GROUPS + (g))
#define STORED(p, n) stored[(p) * N + (n)]  /* The count of n that p has stored. */
#define KEPT(p, n) old_stored[(p) * N + (n)]
#define QUIET(n, p) quiet[(n) * N + (p)]
#define EXCEEDS(a, b, n) (a[AT(n, 0)] > b[AT(n, 0)] || a[AT(n, GROUPS - 1)] > b[AT(n, GROUPS - 1)])
#define STALE(n) EXCEEDS(owed, log, n)
/* The node gains witnesses, writes its memory, and can be a single witness. */
#define CURRENT(n) (IN(trusted, n) && !(HAS(CATCHING_UP) && HAS(REPORTS) && EXCEEDS(reported, log, n)))
#define RECENT(n, p) (STORED(p, n) + W > count[n] && STORED(p, n) <= count[n] && !IN(foreign[n], p))
#define SENDS(n, p) (CURRENT(n) || IN(trusted, n) && RECENT(n, p))
#define WAITS(n) (state[n] == UNWITNESSED || state[n] == OUTDATED)
#define FAR (W + 1)
#define MAY_GO_BACK(n) (n < DISKS && restores[n] < RESTORES)

/* On the disks, and in their snapshots. A count of 0 is none. */
byte log[N * GROUPS], count[N] = W, stored[N * N], foreign[N], marked;
byte old_log[N * GROUPS], old_count[N], old_stored[DISKS * N], old_marked;
/* In the machines and the processes. */
byte memory[N] = MATCHES, state[N] = TRUSTED, trusted = ALL;
byte heard[N], witnesses[N], vouched, reported[N * GROUPS], listeners[N], due;
/* Ghosts. `owed` is what a node has acknowledged, and `quiet` its seconds of work since its last contact with a peer.
   `near` has the peers that put the snapshot within the second exception, and `aged` says that work has followed it. */
byte confirmed[GROUPS], owed[N * GROUPS], restores[N];
byte worked, quiet[DISKS * N], old_quiet[DISKS * N], aged, near[N], disk_knows, old_disk_knows, memory_knows, excused;
bool lost;
byte phase, row, ticks[N], powerless;
hidden byte i, j, g, best, ok, low, running, turn, one, other;

/* Only the differences between counts matter, so this keeps them small. */
inline shift(n) {
    low = (old_count[n] > 0 && old_count[n] < count[n] -> old_count[n] : count[n]) - W;
    count[n] = count[n] - low;
    old_count[n] = (old_count[n] > 0 -> old_count[n] - low : 0);
    for (j : 0 .. N - 1) { STORED(j, n) = (STORED(j, n) > low -> STORED(j, n) - low : 0) }
    for (j : 0 .. DISKS - 1) { KEPT(j, n) = (KEPT(j, n) > low -> KEPT(j, n) - low : 0) }
    skip
}

inline enter(n, next) {
    state[n] = next;
    trusted = trusted & ~(1 << n) | (next == TRUSTED) << n;
    heard[n] = 0; witnesses[n] = 0; listeners[n] = 0; DROP(vouched, n); DROP(due, n); DROP(worked, n)
}

inline mark(n) {
    if :: HAS(WITNESSES) -> marked = marked | HAS(MARK) << n; memory[n] = AHEAD :: else fi
}

inline stop(n, graceful) {
    if
    :: graceful && QUORUM(trusted & ~(1 << n), 0) ->
        for (i : 0 .. N - 1) { STORED(n, i) = (HAS(ERASURE) && state[i] != DOWN -> 0 : STORED(n, i)) }
        for (i : 0 .. DISKS - 1) {
            if :: state[i] != DOWN -> QUIET(i, n) = FAR; old_quiet[i * N + n] = FAR; DROP(near[i], n) :: else fi
        }
    :: else
    fi;
    if
    :: n < DETAILED -> enter(n, DOWN); for (i : 0 .. GROUPS - 1) { reported[AT(n, i)] = 0 }
    :: else
    fi
}

inline reboot(n) { memory[n] = EMPTY; DROP(memory_knows, n) }

inline start(n) {
    disk_knows = disk_knows | memory_knows & 1 << n;
    if :: memory[n] == AHEAD && HAS(MEMORY) -> mark(n) :: else fi;
    ok = (IN(marked, n) || memory[n] == AHEAD && HAS(MEMORY) && HAS(WITNESSES) -> OUTDATED :
        (memory[n] == MATCHES -> TRUSTED : UNWITNESSED));
    enter(n, ok)
}

inline snapshot(n) {
    old_count[n] = count[n]; old_marked = old_marked & ~(1 << n) | marked & 1 << n;
    old_disk_knows = old_disk_knows & ~(1 << n) | disk_knows & 1 << n;
    for (i : 0 .. GROUPS - 1) { old_log[AT(n, i)] = log[AT(n, i)] }
    near[n] = 0; DROP(aged, n);
    for (i : 0 .. N - 1) {
        KEPT(n, i) = STORED(n, i); old_quiet[n * N + i] = QUIET(n, i);
        near[n] = near[n] | (i != n && QUIET(n, i) < FAR) << i
    }
    shift(n)
}

inline restore(n) {
    restores[n]++;
    if :: memory[n] == MATCHES && EXCEEDS(log, old_log, n) -> memory[n] = AHEAD; ADD(memory_knows, n) :: else fi;
    count[n] = old_count[n]; marked = marked & ~(1 << n) | old_marked & 1 << n;
    disk_knows = disk_knows & ~(1 << n) | old_disk_knows & 1 << n; DROP(aged, n);
    for (i : 0 .. GROUPS - 1) { log[AT(n, i)] = old_log[AT(n, i)] }
    for (i : 0 .. N - 1) {
        STORED(n, i) = KEPT(n, i); QUIET(n, i) = old_quiet[n * N + i];
        foreign[n] = foreign[n] | (TAGS && STORED(i, n) > count[n]) << i
    }
    if
    :: !MAY_GO_BACK(n) ->  /* Forgetting the snapshot saves states. */
        for (i : 0 .. GROUPS - 1) { old_log[AT(n, i)] = 0 }
        for (i : 0 .. N - 1) { KEPT(n, i) = 0; QUIET(n, i) = FAR; old_quiet[n * N + i] = FAR }
        old_count[n] = 0; DROP(old_marked, n); DROP(old_disk_knows, n); shift(n)
    :: else
    fi
}

inline jump(n, p) {
    if :: CURRENT(n) && STORED(p, n) > count[n] -> count[n] = STORED(p, n) + 1; listeners[n] = 0 :: else fi
}

/* Node n hears p, and sends its count. A waiting node does not count, so its count is the one that it found. */
inline meet(n, p) {
    if
    :: WAITS(n) ->
        ADD(heard[n], p);
        for (i : 0 .. GROUPS - 1) {
            if
            :: IN(MEMBERS(i), n) && log[AT(p, i)] > log[AT(n, i)] -> RAISE(reported[AT(n, i)], log[AT(p, i)])
            :: else
            fi
        }
        if
        :: HAS(WITNESSES) && STORED(p, n) > count[n] -> state[n] = OUTDATED; mark(n)
        :: RECENT(n, p) && (IN(trusted, p) || state[p] == UNWITNESSED) ->
            ADD(witnesses[n], p); vouched = vouched | (SINGLE && CURRENT(p)) << n
        :: else
        fi
    :: else -> jump(n, p)
    fi;
    if
    :: (SENDS(n, p) || !HAS(SENDERS) && !IN(trusted, n)) && STORED(p, n) < count[n] ->
        STORED(p, n) = count[n]; DROP(foreign[n], p)
    :: else
    fi;
    if
    :: SENDS(n, p) && IN(trusted, p) && !IN(worked, n) -> ADD(listeners[n], p);
        if
        :: QUORUM(listeners[n] | 1 << n, 0) -> listeners[n] = 0; ADD(worked, n); due = due | HAS(IDLING) << n
        :: else
        fi
    :: else
    fi;
    if
    :: MAY_GO_BACK(n) && SENDS(n, p) && (!STALE(n) || IN(excused, n)) ->
        QUIET(n, p) = 0;
        if
        :: old_count[n] > 0 -> old_quiet[n * N + p] = 0; near[n] = near[n] & ~(1 << p) | !IN(aged, n) << p
        :: else
        fi
    :: else
    fi
}

/* A peer need not have recorded the frames that it has seen, so it may refuse a rolled-back node, and never has to. */
inline refuse(n) { enter(n, REFUSED); mark(n); ADD(disk_knows, n); ADD(memory_knows, n) }

/* A node is trusted once it has its witnesses, has heard majorities that work without it, or has heard all peers. */
inline decide(n) {
    ok = state[n] == UNWITNESSED && (!HAS(WITNESSES) || IN(vouched, n) ||
        witnesses[n] != 0 && (QUORUM(witnesses[n] | 1 << n, 0) || !HAS(MAJORITY)));
    best = state[n] == UNWITNESSED;
    for (g : 0 .. GROUPS - 1) {
        low = 0;
        for (i : 0 .. N - 1) { low = low | (log[AT(i, g)] == confirmed[g]) << i }
        best = best && (!IN(MEMBERS(g), n) || QUORUM(low & trusted & heard[n], g))
    }
    if
    :: WAITS(n) && (ok || best || (heard[n] | 1 << n) == ALL) ->
        excused = excused | (STALE(n) && (near[n] & heard[n]) != 0) << n;
        enter(n, TRUSTED)
    :: else
    fi
}

/* A second of work ends. */
inline tick(n) {
    if
    :: MAY_GO_BACK(n) ->
        aged = aged | (old_count[n] > 0) << n;
        for (i : 0 .. N - 1) { QUIET(n, i) = QUIET(n, i) + (i != n && QUIET(n, i) < FAR) }
    :: else
    fi;
    count[n] = count[n] + IN(due, n); DROP(due, n); DROP(worked, n); listeners[n] = 0;
    shift(n)
}

inline elect(set, group) {
    best = 0; ok = (set & ~trusted) == 0;
    for (i : 0 .. N - 1) { if :: IN(set, i) -> RAISE(best, log[AT(i, group)]) :: else fi }
    for (i : 0 .. N - 1) { ok = ok && !(HAS(REPORTS) && IN(set, i) && reported[AT(i, group)] > best) }
}

inline commit(set, group, entries) {
    elect(set, group);
    if
    :: ok && best < confirmed[group] ->
        ok = false;
        for (i : 0 .. DISKS - 1) {
            ok = ok || IN(set & excused & ~disk_knows, i) && owed[AT(i, group)] > best && reported[AT(i, group)] <= best
        }
        assert(ok && HAS(EXCEPTIONS) && !ROWS);
        lost = true
    :: ok && best == confirmed[group] ->
        confirmed[group] = best + entries;
        for (i : 0 .. N - 1) {
            if
            :: IN(set, i) ->
                log[AT(i, group)] = confirmed[group]; reported[AT(i, group)] = 0;
                if :: i < DISKS -> owed[AT(i, group)] = confirmed[group] :: else fi;
                if :: !STALE(i) -> DROP(excused, i); DROP(disk_knows, i); DROP(memory_knows, i) :: else fi;
                if
                :: i < DETAILED && CURRENT(i) ->
                    memory[i] = MATCHES; DROP(marked, i); ADD(due, i); ADD(worked, i); listeners[i] = 0;
                    for (j : 0 .. N - 1) { if :: IN(set, j) -> jump(i, j) :: else fi }
                :: else
                fi
            :: else
            fi
        }
    :: else
    fi
}

#define RUNS (phase > 0 && !lost)
#define IN_PHASE(p) (DISKS == 1 || phase == p)
#define ME (_pid % N)
#define PEER ((ME + 1 + _pid / N) % N)
#define DELIVERED(p) (p == ME || state[p] == DOWN || STORED(p, ME) == count[ME])
#define FAILING (powerless != 0 && powerless != ALL)
#define MAY_STOP (state[ME] != DOWN && (row == 1 || row == 2 && (ME == 2 || ME == 0 && state[2] == DOWN) || \
    row == 4 && (ME == 2 || state[2] == DOWN)))
#define RESTORABLE (state[ME] == DOWN && old_count[ME] > 0)

active [N * (N - 1)] proctype link() {
    do
    :: d_step { RUNS && (IN_PHASE(2) || PEER < DISKS) && ME < DETAILED &&
        state[ME] != DOWN && state[ME] != REFUSED && state[PEER] != DOWN -> meet(ME, PEER) }
#if !ROWS && DISKS == 1
    :: d_step { RUNS && state[ME] != DOWN && STALE(ME) && state[PEER] != DOWN &&
        (log[AT(PEER, 0)] > log[AT(ME, 0)] || log[AT(PEER, GROUPS - 1)] > log[AT(ME, GROUPS - 1)]) -> refuse(ME) }
#endif
    od
}

active [N] proctype node() {
    do
    :: d_step { RUNS && WAITS(ME) -> decide(ME) }
    :: d_step { RUNS && IN(worked, ME) && count[ME] <= W + FAR &&
        (DISKS == 1 || phase == 1 && count[0] + count[1] == 2 * W) &&
        (!ROWS || DELIVERED(0) && DELIVERED(1) && DELIVERED(2) && ticks[ME] < 2 && row != 1) ->
        ticks[ME] = ticks[ME] + FAILING; tick(ME) }
#if ROWS
    :: d_step { RUNS && MAY_STOP -> stop(ME, true); if :: row != 1 -> reboot(ME) :: else fi }
    :: d_step { RUNS && MAY_STOP -> stop(ME, false); if :: row != 1 -> reboot(ME) :: else fi }
    :: d_step { RUNS && row == 3 && !IN(powerless, ME) ->
        stop(ME, false); reboot(ME); ADD(powerless, ME); ticks[ME] = 0 }
    :: d_step { RUNS && row <= 4 && state[ME] == DOWN && (row == 1 || ME < 2 && !FAILING) -> start(ME) }
#elif DISKS == 1
    :: d_step { RUNS && state[ME] != DOWN -> stop(ME, true) }
    :: d_step { RUNS && state[ME] != DOWN -> stop(ME, false) }
    :: d_step { RUNS && state[ME] == DOWN -> reboot(ME) }
    :: d_step { RUNS && state[ME] == DOWN -> start(ME) }
    :: d_step { RUNS && MAY_GO_BACK(ME) -> snapshot(ME) }
    :: d_step { RUNS && RESTORABLE -> restore(ME) }
    /* A copy of the files, and a machine with its memory. */
    :: d_step { RUNS && RESTORABLE -> restore(ME); ADD(marked, ME); ADD(disk_knows, ME) }
    :: d_step { RUNS && RESTORABLE ->
        restore(ME); reboot(ME); memory[ME] = MATCHES; excused = excused | STALE(ME) << ME }
#endif
    od
}

#define SET (_pid - N * N)
/* On a whole link, entries overtake at most one count. */
#define FOLLOWS(p, n) (!IN(SET, p) || !IN(SET, n) || STORED(p, n) + 1 >= count[n])
#define IN_ORDER (FOLLOWS(0, 1) && FOLLOWS(1, 0) && FOLLOWS(0, 2) && FOLLOWS(2, 0) && FOLLOWS(1, 2) && FOLLOWS(2, 1))
#define FORMS(g) (RUNS && (SET & ~(trusted & MEMBERS(g))) == 0 && QUORUM(SET, g) && (!ROWS || IN_ORDER))
#define LAST (GROUPS - 1)

active [ALL + 1] proctype majority() {
    do
    :: d_step { FORMS(0) && IN_PHASE(2) -> commit(SET, 0, 0) }
    :: d_step { FORMS(LAST) && IN_PHASE(1) && confirmed[LAST] < ENTRIES -> commit(SET, LAST, 1) }
#if QUEUE
    :: d_step { FORMS(1) && IN_PHASE(2) -> commit(SET, 1, 0) }
#endif
    od
}


/* The running nodes hear each other twice, and must then be able to elect a leader. */
inline must_serve() {
    running = (state[0] != DOWN) | (state[1] != DOWN) << 1 | (state[2] != DOWN) << 2;
    for (turn : 0 .. 4 * N - 1) {
        one = turn % N; other = (one + 1 + turn / N % 2) % N;
        if :: IN(running, one) && IN(running, other) -> meet(one, other); decide(one) :: else fi
    }
    elect(running, 0);
    assert(ok || !QUORUM(running, 0))
}

active proctype operator() {
#if ROWS
    select (row : FIRST .. ROWS);
#endif
    d_step {
        for (i : 0 .. N - 1) { for (j : 0 .. DETAILED - 1) { STORED(i, j) = (i == j -> 0 : W) } }
        phase = DISKS == 1 }
#if DISKS == 2
    d_step { stop(2, true); stop(3, true) }
    if :: d_step { stop(4, true); skip } :: true fi;
    d_step { snapshot(0); snapshot(1); phase = 1 }
    /* No rule can save a message of which every copy is rolled back. */
    d_step { log[AT(2, LAST)] + log[AT(3, LAST)] + log[AT(4, LAST)] > 0 ->
        for (one : 0 .. 1) { stop(one, false); restore(one); ticks[one] = 0 }
        reboot(0); phase = 0 }
    if :: d_step { reboot(1) } :: true fi;
    d_step { start(0); start(1); phase = 2 }
#elif ROWS
    if
    :: row <= 4 -> do :: d_step { !FAILING -> must_serve() } od
    :: else ->
        if
        :: d_step { row != 7 -> stop(2, true) }
        :: d_step { row != 8 -> stop(2, false) }
        fi;
        d_step { row >= 7 || QUIET(0, 2) == FAR -> snapshot(0) }
        d_step { log[0] > old_log[0] -> stop(0, false); if :: row != 6 -> restore(0) :: else fi }
        if
        :: d_step { row == 7 -> reboot(0); start(0); refuse(0); stop(0, false) }
        :: else
        fi;
        d_step { stop(1, false); skip }
        if
        :: d_step { reboot(0) }
        :: row != 6
        fi;
        d_step { start(0); start(2) }
        do
        :: assert(state[0] != TRUSTED)
        :: d_step { row != 7 -> start(1); must_serve() }; break
        od
    fi
#endif
}
