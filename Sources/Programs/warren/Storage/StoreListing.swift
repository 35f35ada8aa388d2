import LogStore
import MQTTStore
import Primitives
import QuorumQueue
import Replication
import StreamLog
import Topology

enum StoreListing {
    static func line(_ segment: DirectoryContents.Segment) -> String {
        "segment \(segment.number): generation \(segment.generation), \(segment.frames) frames, "
            + "\(segment.bytes) bytes, \(segment.usedBytes) in use\(segment.isSealed ? ", sealed" : "")"
    }

    static func line(_ stream: StreamFileReport) -> String {
        let files = stream.inventory
        let offsets = files.ranges.map { "\($0.lowerBound) to \($0.upperBound - 1)" }.joined(separator: ", ")
        return "stream of group \(stream.group.rawValue): \(offsets.isEmpty ? "no offsets" : "offsets \(offsets)"), "
            + "\(files.segmentCount) segments, \(files.diskBytes) bytes for \(files.dataBytes) bytes of messages"
    }

    static func lines(_ group: DirectoryContents.Group) -> [String] {
        let log = group.recovered
        let first = log.entries.first?.index ?? log.lastIndex.next
        var lines = [
            "group \(log.group.rawValue): created descriptor \(log.created == nil ? "absent" : "present"), "
                + "term \(log.term.rawValue), vote \(log.vote.map { "\($0.rawValue)" } ?? "none")",
            "  first index \(first.rawValue), last index \(log.lastIndex.rawValue), \(log.entries.count) entries, "
                + "\(log.retained.count) retained, \(group.liveBytes) live bytes",
        ]
        if !log.damaged.isEmpty || !log.missing.isEmpty {
            lines.append("  \(log.damaged.count) entries damaged, \(log.missing.count) missing")
        }
        if !log.mayVote { lines.append("  records may be missing: the group does not vote") }
        let isMQTT = log.created.flatMap { try? GroupDescriptor(decoding: $0) }?.kind == .mqttStore
        let describe = log.group == .topology ? topology : isMQTT ? mqttStore : summary
        if let snapshot = log.snapshot { lines.append(line(snapshot, describe)) }
        return lines
    }

    private static func line(_ snapshot: RecoveredSnapshot, _ describe: (Bytes) -> String) -> String {
        let prefix =
            "  snapshot at index \(snapshot.index.rawValue), term \(snapshot.term.rawValue): "
            + "\(snapshot.bytes.count) bytes compressed, "
        do throws(LZ4Failure) {
            let state = try LZ4Frame.decompress(snapshot.bytes, limit: 1 << 30)
            return prefix + "\(state.count) uncompressed; " + describe(state)
        } catch {
            return prefix + "cannot be decompressed: \(error)"
        }
    }

    private static func summary(_ state: Bytes) -> String {
        do throws(DecodingFailure) {
            let summary = try QueueSnapshotSummary(snapshot: state)
            return "\(summary.messagesReady) messages ready, \(summary.messagesUnacknowledged) unacknowledged, "
                + "\(summary.sessionCount) sessions, \(summary.consumerCount) consumers, "
                + "machine version \(summary.version)"
        } catch {
            return "not a valid queue state: \(error)"
        }
    }

    private static func mqttStore(_ state: Bytes) -> String {
        do throws(DecodingFailure) {
            let store = MQTTStoreSummary(try MQTTStoreMachine(snapshot: state), listsShared: false)
            return "\(store.sessions) MQTT sessions, \(store.queued) queued messages, \(store.retained) retained"
        } catch {
            return "not a valid MQTT store: \(error)"
        }
    }

    private static func topology(_ state: Bytes) -> String {
        do throws(DecodingFailure) {
            let topology = try Topology(snapshot: state)
            let hosts = topology.virtualHosts.map(\.name)
            let exchanges = hosts.reduce(0) { $0 + topology.exchanges(vhost: $1).count }
            let bindings = hosts.reduce(0) { $0 + topology.bindings(vhost: $1).count }
            return [
                plural(hosts.count, "virtual host"), plural(topology.groups.count, "queue"),
                plural(exchanges, "exchange"), plural(bindings, "binding"), plural(topology.users.count, "user"),
                plural(topology.nodes.count, "node"),
            ].joined(separator: ", ")
        } catch {
            return "not valid cluster metadata: \(error)"
        }
    }

    static func live(_ group: RecoveredGroup) -> [String] {
        (group.snapshot?.live ?? []).map { "  live \($0.lowerBound.rawValue) to \($0.upperBound.rawValue)" }
    }

    static func entries(_ group: RecoveredGroup) -> [String] {
        let damaged = Set(group.damaged)
        let retained = group.retained.map { line($0, isDamaged: damaged.contains($0.index)) + ", retained" }
        return retained + group.entries.map { line($0, isDamaged: damaged.contains($0.index)) }
    }

    private static func line(_ entry: EntryLocation, isDamaged: Bool) -> String {
        "  entry \(entry.index.rawValue): term \(entry.term.rawValue), segment \(entry.segment), "
            + "offset \(entry.offset), \(entry.length) bytes\(isDamaged ? ", damaged" : "")"
    }
}
