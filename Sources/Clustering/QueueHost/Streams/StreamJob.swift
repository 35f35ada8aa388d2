package import Primitives
package import StreamLog

/// Blocking work on the files of streams. The owner of the shard runs the jobs in order, on one other thread.
package struct StreamJob: Sendable {
    package enum Work: Sendable {
        case append([StreamChunk], [LogDataPosition?], SegmentLimits)
        case insert([StreamChunk], SegmentLimits)
        case sync
        case read(from: UInt64, byteLimit: Int)
        case findTime(WallTime)
        case findSize(UInt64)
        case trim(before: UInt64)
        case verify(from: UInt64, byteLimit: Int)
        case remove
        // The remaining cases concern all streams, and ignore `group`.
        case list
        case scrub(byteLimit: Int)
        case freeSpace
    }

    package struct Result: Sendable {
        var failure: DiskFailure?
        var chunks: [StreamChunk] = []
        var offset: UInt64?
        var groups: [GroupID] = []
        var space = SpaceRecovery.finished
        /// The contents of the stream's files after the job.
        var inventory: StreamInventory?
    }

    package let id: UInt64
    package let group: GroupID
    package let work: Work

    package func run(on storage: some StreamStorage) -> Result {
        var result = Result()
        do throws(DiskFailure) {
            switch work {
            case .append(let chunks, let places, let limits):
                try storage.append(chunks, at: places, to: group, limits: limits)
            case .insert(let chunks, let limits): try storage.insert(chunks, into: group, limits: limits)
            case .sync: try storage.sync(group)
            case .read(let offset, let limit): result.chunks = try storage.read(group, from: offset, byteLimit: limit)
            case .findTime(let time): result.offset = try storage.offset(in: group, atOrAfter: time)
            case .findSize(let limit): result.offset = try storage.offset(in: group, keepingBytes: limit)
            case .trim(let offset): try storage.trim(group, before: offset)
            case .verify(let offset, let limit):
                result.offset = try storage.verify(group, from: offset, byteLimit: limit)
            case .remove: try storage.remove(group)
            case .list: result.groups = try storage.groups()
            case .freeSpace: result.space = storage.freeSpace()
            case .scrub(let limit): result.groups = try storage.scrub(byteLimit: limit)
            }
        } catch {
            result.failure = error
        }
        switch work {
        case .remove, .list, .scrub, .freeSpace: break
        default: result.inventory = try? storage.inventory(of: group)
        }
        return result
    }
}
