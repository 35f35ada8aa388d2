/* Metadata leases across two changes of the voters. Node 0 is the holder that may fall behind. In the log, entry 1
   promotes node 3, entry 2 demotes node 0, and entry 3 is a barrier. Elections, restarts and delayed grants are left out.
   No node may hold a lease on metadata from before the barrier once a majority has cleared it.

   PENDING  a node grants nothing while its log has a change of the voters that it has not applied
   INHERIT  a new voter assumes that it has granted a lease
   SETTLE   the leader waits for longer than a lease between two changes
   HALF     the grants of half of the voters are a lease

   holds: -DPENDING=1 -DINHERIT=1 -DSETTLE=1 -DHALF=0
   fails: -DPENDING=0 -DINHERIT=1 -DSETTLE=1 -DHALF=0
   fails: -DPENDING=1 -DINHERIT=0 -DSETTLE=0 -DHALF=0
   fails: -DPENDING=1 -DINHERIT=1 -DSETTLE=1 -DHALF=1 */
#define D 1  /* A grant ends at the next tick. */
#define VOTES(i, at) ((at) == 0 -> (i) != 3 : ((at) == 1 -> 1 : (i) != 0))
#define COUNT(at, P) (VOTES(0,at)*P(0) + VOTES(1,at)*P(1) + VOTES(2,at)*P(2) + VOTES(3,at)*P(3))
#define MAJORITY(at, P) (COUNT(at, P) >= ((at) == 1 -> 3 : 2))
#define LEASED(at) (HALF -> COUNT(at, HELD) >= 2 : MAJORITY(at, HELD))
#define GRANTS(i) (!PENDING || applied[i] >= 2 || stored[i] == applied[i])
#define STORED(i) (stored[i] == last)
#define HELD(i) (held[i] > 0)
#define CLEARED(i) (applied[i] == 3 && open[i] == 0)
#define LOWER(t) t = (t > 0 -> t - 1 : 0)
byte last, commit, settling, stored[4], applied[4];
byte held[4], granted[4], open[4];  /* Ticks that are left. */

active [4] proctype node() {
    do
    :: d_step { stored[_pid] < last -> stored[_pid]++ }
    :: d_step { applied[_pid] < commit && applied[_pid] < stored[_pid] ->
        applied[_pid]++;
        granted[_pid] = (INHERIT && applied[_pid] < 3 -> D : granted[_pid]);
        open[_pid] = granted[_pid] }
    :: d_step { GRANTS(_pid) && applied[_pid] <= applied[0] -> granted[_pid] = D; held[_pid] = D }
    od
}

active proctype cluster() {
    byte i;
    do
    :: d_step { last == commit && last < 3 && (last == 2 || settling == 0) -> last++ }
    :: d_step { commit < last && MAJORITY(last, STORED) -> commit++; settling = (SETTLE -> D + 1 : 0) }
    :: d_step {
        LOWER(settling);
        for (i : 0 .. 3) { LOWER(held[i]); LOWER(granted[i]); LOWER(open[i]) }
        i = 0 }
    :: assert(!(MAJORITY(3, CLEARED) && LEASED(applied[0]) && applied[0] < 3))
    od
}
