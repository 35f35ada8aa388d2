/* Metadata leases of different lengths, on three voters. Node 0 is the holder that may fall behind, and counts its own
   grant. The log has one barrier, a new route. Once a majority has cleared it, node 0 must not hold a lease without the
   route, and must not confirm a message that it has routed without it.

   LONGEST  a grantor remembers the grant that ends last, and not just the newest
   DROPS    a node that stops gives up its lease before it reports everything as applied
   TELLS    a grant says whether the grantor has cleared the barrier without the holder's report
   BINDS    a grant for a holder that has not reported the barrier either delays the clearing, or announces it

   holds: -DLONGEST=1 -DDROPS=1 -DTELLS=1 -DBINDS=1
   fails: -DLONGEST=0 -DDROPS=1 -DTELLS=1 -DBINDS=1
   fails: -DLONGEST=1 -DDROPS=0 -DTELLS=1 -DBINDS=1
   fails: -DLONGEST=1 -DDROPS=1 -DTELLS=0 -DBINDS=1
   fails: -DLONGEST=1 -DDROPS=1 -DTELLS=1 -DBINDS=0 */
#define LOWER(t) t = (t > 0 -> t - 1 : 0)
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define FENCED (cleared[1] + cleared[2] + applied[0] >= 2)
#define LEASED ((held[1] > 0 || held[2] > 0) && !(DROPS && isStopping))
bool applied[3], reported[3], cleared[3], skipped[3], isStopping, isStale, wasSkipped;
byte held[3], granted[3], open[3];  /* Ticks that are left. */
byte sent[3];  /* A grant that is on its way, or waits for its barrier. */
bool sentBarrier[3], sentSkipped[3];

inline grant(length, delays) {
    if
    :: BINDS && applied[i] && !cleared[i] && !reported[i] && delays -> open[i] = MAX(open[i], length)
    :: BINDS && applied[i] && !cleared[i] && !reported[i] && !delays -> skipped[i] = true
    :: else
    fi;
    granted[i] = (LONGEST -> MAX(granted[i], length) : length);
    sent[i] = length; sentBarrier[i] = applied[i]; sentSkipped[i] = skipped[i]
}

active [2] proctype grantor() {
    byte i = _pid + 1;
    do
    :: d_step { !applied[i] -> applied[i] = true; open[i] = granted[i] }
    :: d_step { !isStopping -> grant(1, true) }
    :: d_step { !isStopping -> grant(2, true) }
    :: d_step { !isStopping -> grant(2, false) }
    :: d_step { applied[0] || isStopping -> reported[i] = true }
    :: d_step { applied[i] && !cleared[i] && (reported[i] || open[i] == 0) ->
        cleared[i] = true; skipped[i] = skipped[i] || !reported[i] }
    :: d_step { sent[i] > 0 && (applied[0] || !sentBarrier[i]) ->
        held[i] = MAX(held[i], sent[i]); sent[i] = 0; wasSkipped = wasSkipped || TELLS && sentSkipped[i] }
    od
}

active proctype holder() {
    byte i;
    do
    :: applied[0] = true
    :: isStopping = true
    :: d_step { FENCED && !applied[0] -> isStale = true }
    :: d_step {
        for (i : 1 .. 2) { LOWER(held[i]); LOWER(granted[i]); LOWER(open[i]); LOWER(sent[i]) }
        i = 0 }
    :: assert(!(LEASED && (FENCED && !applied[0] || isStale && !wasSkipped)))
    od
}
