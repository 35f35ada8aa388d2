import LogStore
import Primitives
import QuorumQueue
import Replication

/// Message bodies that are scattered over the log, so that reading their whole entries would take far too long.
typealias ScatteredBodies = [MessageID: BodyRun]

extension ReplicaHandle {
    /// Reads about `byteLimit` bytes of bodies from memory and as many from disk, omitting unreadable ones. `done` may
    /// be called at once, or after the replica has been removed.
    func readBodies(of ids: [MessageID], byteLimit: Int, done: @escaping (ScatteredBodies) -> Void) {
        var foundBodies = ScatteredBodies()
        var rangesOnDisk: [BodyRange] = []
        var size = 0
        for id in ids where size < byteLimit {
            let ordinals = Int(id.ordinal)..<Int(id.ordinal) + 1
            guard let entry = cachedEntry(at: id.index) else {
                rangesOnDisk.append(BodyRange(index: id.index, ordinals: ordinals))
                continue
            }
            let layout = layout(of: entry, parser: QueueBodies.layout)
            guard let range = layout.range(of: ordinals), range.upperBound <= entry.bytes.count else { break }
            foundBodies[id] = layout.run(ordinals, bytes: entry.bytes[range].compacted())
            size += range.count
        }
        read(rangesOnDisk, byteLimit: byteLimit, parser: QueueBodies.layout) { bodies in
            for (range, body) in bodies {
                foundBodies[MessageID(index: range.index, ordinal: UInt16(range.ordinals.lowerBound))] = body
            }
            done(foundBodies)
        }
    }
}
