/* Three replicas, of which node 0 can be restored from a volume snapshot that leaves no trace. An election and a commit
   are one step. No rule has both properties.

   RULE=0  two nodes work together unless one has seen later writes of the other; this is the default
   RULE=1  in addition, two nodes that have both restarted first hear the third
   RULE=2  every restarted node first hears both others; this is cluster.verify_every_start
   LIVE=0  checks that no confirmed message is lost
   LIVE=1  checks that two running nodes serve if nothing was restored

   holds: -DRULE=0 -DLIVE=1
   fails: -DRULE=0 -DLIVE=0
   fails: -DRULE=1 -DLIVE=0
   holds: -DRULE=2 -DLIVE=0
   fails: -DRULE=2 -DLIVE=1 */
#define FRESH(i) (heard[i] != 7)
#define NOTICES(i, j) (j == 0 && seen[i] > frames)
#define ALLOWED(a, b) (RULE == 0 || RULE == 1 && (a || b) || a && b)
#define COULD(i, j) ((heard[i] | 1 << j) == 7)
bool up[3] = true, restored, refused;
byte entries[3], seen[3], heard[3] = 7, confirmed, frames, old_entries, old_frames;

inline meet(i, j) {
    if
    :: NOTICES(i, j) || NOTICES(j, i) -> refused = true
    :: else -> heard[i] = heard[i] | 1 << j; heard[j] = heard[j] | 1 << i
    fi;
    assert(!LIVE || restored || up[3 - i - j] || ALLOWED(COULD(i, j), COULD(j, i)))
}

inline write(i, j) {
    meet(i, j);
    if
    :: confirmed < 3 && ALLOWED(!FRESH(i), !FRESH(j)) && !(refused && i * j == 0) ->
        assert(LIVE || entries[i] == confirmed || entries[j] == confirmed);
        confirmed++; entries[i] = confirmed; entries[j] = confirmed;
        if :: i * j == 0 -> frames++; seen[i + j] = frames :: else fi
    :: else
    fi
}

active [3] proctype node() {
    byte next = (_pid + 1) % 3;
    do
    :: d_step { up[_pid] = !up[_pid]; heard[_pid] = 1 << _pid; refused = refused && _pid != 0 }
    :: d_step { up[_pid] && up[next] -> meet(_pid, next) }
    :: d_step { up[_pid] && up[next] -> write(_pid, next) }
    :: d_step { _pid == 0 -> old_entries = entries[0]; old_frames = frames }
    :: d_step { _pid == 0 && !up[0] -> entries[0] = old_entries; frames = old_frames; restored = true }
    od
}
