/* Forced recoveries of the metadata group. Nodes 0 to 2 vote, and node 3 is a learner. Each entry declares a queue.
   A log is the set of its entries, which are numbered in the order of their writing. An election and its commit are one
   step. The copies are made at any moments, and two recoveries may use the same ones.

   LEARNERS  the log of a learner can win the first election of an epoch
   IDS       epochs with the same number are told apart by their random IDs
   FLOORS    queue IDs begin at the floor of the epoch
   VOTES     a recovered voter compares a candidate with the logs of all founders
   WITNESS   an absent node cannot enter the first epoch if it has an entry that a recovered node has forgotten

   holds: -DLEARNERS=1 -DIDS=1 -DFLOORS=1 -DVOTES=1 -DWITNESS=1
   fails: -DLEARNERS=0 -DIDS=1 -DFLOORS=1 -DVOTES=1 -DWITNESS=1
   fails: -DLEARNERS=1 -DIDS=0 -DFLOORS=1 -DVOTES=1 -DWITNESS=1
   fails: -DLEARNERS=1 -DIDS=1 -DFLOORS=0 -DVOTES=1 -DWITNESS=1
   fails: -DLEARNERS=1 -DIDS=1 -DFLOORS=1 -DVOTES=0 -DWITNESS=1
   fails: -DLEARNERS=1 -DIDS=1 -DFLOORS=1 -DVOTES=1 -DWITNESS=0 */
#define ENTRIES 3
#define EPOCHS 2
#define IN(set, n) (((set) >> (n)) & 1)
#define SAME(a, b) (IDS -> epoch[a] == epoch[b] : number[epoch[a]] == number[epoch[b]])
#define WORKS(a, b) (SAME(a, b) && !IN(awaiting, a) && !IN(awaiting, b))
/* The node has no entry of its epoch yet. */
#define EARLY(n) ((log[n] & written[epoch[n]]) == 0 && epoch[n] > 0)
#define AS_RECOVERED(n) (IN(recovered[epoch[n]], n) && EARLY(n))
#define BEATS(a, n) (!IN(founders[epoch[a]], n) || (n == 3 && !LEARNERS) || (WORKS(a, n) && log[n] <= log[a]))
#define BEST(a) (BEATS(a, 0) && BEATS(a, 1) && BEATS(a, 2) && BEATS(a, 3))
#define ELECTS(v, a) (WORKS(v, a) && log[v] <= log[a] && (!AS_RECOVERED(v) || !EARLY(a) || (!VOTES && v != a) || BEST(a)))
#define SIZE(set) (IN(set, 0) + IN(set, 1) + IN(set, 2))
#define JOINS(set, n, f) (!IN(set, n) || (SAME(n, f) && invited[n] == 0))

byte log[4], epoch[4], invited[4], awaiting;
byte copied, copy_log[4];
byte entries, id[ENTRIES], issued_in[ENTRIES];
byte epochs, number[EPOCHS + 1], founders[EPOCHS + 1], recovered[EPOCHS + 1], written[EPOCHS + 1];
byte forgot[4], forgotten[EPOCHS + 1];
hidden byte i;

/* No node ever drops an entry that it has applied, so no replica on its disk is mistaken for another queue's. */
inline follow(n, leader) {
    assert((log[n] & ~log[leader]) == 0);
    log[n] = log[leader]
}

inline write(a, v, w) {
    entries < ENTRIES && (a < 3 || (LEARNERS && EARLY(a))) && ELECTS(v, a) && ELECTS(w, a) &&
        (!AS_RECOVERED(a) || BEST(a)) ->
    id[entries] = 1 + SIZE(log[a]) + (FLOORS -> 8 * number[epoch[a]] : 0);
    issued_in[entries] = number[epoch[a]];
    for (i : 0 .. ENTRIES - 1) { assert(i >= entries || id[i] != id[entries] || issued_in[i] >= issued_in[entries]) }
    log[a] = log[a] | 1 << entries;
    written[epoch[a]] = written[epoch[a]] | 1 << entries;
    entries++;
    follow(v, a);
    follow(w, a)
}

/* All nodes take part, or a majority with an intact voter goes on without the absent ones. */
inline found(f, set) {
    epochs < EPOCHS && IN(awaiting, f) && IN(set, f) && (awaiting & set & ((1 << f) - 1)) == 0 &&
        (set == 15 || (SIZE(set) >= 2 && SIZE(set & ~awaiting) > 0)) &&
        JOINS(set, 0, f) && JOINS(set, 1, f) && JOINS(set, 2, f) && JOINS(set, 3, f) ->
    epochs++;
    number[epochs] = number[epoch[f]] + 1;
    founders[epochs] = set;
    for (i : 0 .. 3) { invited[i] = (IN(set, i) -> epochs : invited[i]) }
    for (i : 0 .. 3) { forgotten[epochs] = forgotten[epochs] | (IN(set & awaiting, i) -> forgot[i] : 0) }
    recovered[epochs] = set & awaiting
}

inline enter_late(n, e) {
    e <= epochs && !IN(founders[e], n) && number[e] == 1 && epoch[n] == 0 && !IN(awaiting, n) && invited[n] == 0 &&
        (!WITNESS || (log[n] & forgotten[e]) == 0) -> epoch[n] = e
}

/* A follower learns only from a node that has the latest entry of their epoch. */
inline catch_up(n, a) {
    WORKS(n, a) && log[a] != log[n] && written[epoch[a]] > 0 && (written[epoch[a]] & ~log[a]) == 0 -> follow(n, a)
}

active proctype clients() {
    do
    :: d_step { write(0, 0, 1) } :: d_step { write(0, 0, 2) } :: d_step { write(1, 1, 0) }
    :: d_step { write(1, 1, 2) } :: d_step { write(2, 2, 0) } :: d_step { write(2, 2, 1) }
    :: d_step { write(3, 0, 1) } :: d_step { write(3, 0, 2) } :: d_step { write(3, 1, 2) }
    od
}

active [4] proctype node() {
    byte me = _pid - 1;
    do
    :: d_step { catch_up(me, (me + 1) % 4) } :: d_step { catch_up(me, (me + 2) % 4) }
    :: d_step { catch_up(me, (me + 3) % 4) }
    :: d_step { !IN(copied, me) && epochs == 0 -> copied = copied | 1 << me; copy_log[me] = log[me] }
    /* The operator restores the copy, and runs `warren recover`. */
    :: d_step { IN(copied, me) && epochs < EPOCHS && invited[me] == 0 ->
        forgot[me] = forgot[me] | (log[me] & ~copy_log[me]);
        log[me] = copy_log[me]; epoch[me] = 0; awaiting = awaiting | 1 << me }
    :: d_step { found(me, 15) } :: d_step { found(me, 7) } :: d_step { found(me, 3) } :: d_step { found(me, 11) }
    :: d_step { enter_late(me, 1) } :: d_step { enter_late(me, 2) }
    :: d_step { invited[me] > 0 -> epoch[me] = invited[me]; invited[me] = 0; awaiting = awaiting & ~(1 << me) }
    od
}
