import ManagementFormat
import Primitives
import QuorumQueue
import Topology

/// The part of a queue's diagnosis that concerns deduplication and other intended removals.
package struct DeduplicationInfo: Sendable {
    /// The header with the key; nil if the queue does not deduplicate.
    package var header: String?
    package var replaces = false
    package var keys = 0
    package var capacity = Int(JobHeader.defaultCacheSize)
    package var removals: [IntendedRemoval: Int] = [:]
    var ignored: [String] = []

    mutating func setRule(_ rule: Deduplication) {
        header = rule.isActive ? rule.header : nil
        replaces = rule.replaces
        ignored = rule.ignored
        if let size = rule.cacheSize { capacity = min(Int(size), Int(JobHeader.cacheLimit)) }
    }

    mutating func setStatistics(_ queue: QueueView) {
        keys = queue.usage.deduplication_keys
        for kind in IntendedRemoval.allCases {
            removals[kind] = queue.messages_ended?[kind.rawValue]?.integer.map { Int(clamping: $0) }
        }
    }

    var problems: [Finding] {
        let ignoredSettingFindings = ignored.map { Finding(.deduplicationIgnored, "The queue ignores \($0)") }
        guard header != nil, keys >= capacity else { return ignoredSettingFindings }
        let effect = replaces ? "refuses messages with new keys" : "forgets the oldest keys, and duplicates may pass"
        return [Finding(.keysFull, "The queue is at cache-size \(Words.number(capacity)), so it \(effect)")]
            + ignoredSettingFindings
    }

    /// Informational findings, which are never the queue's primary finding.
    var notes: [Finding] {
        var notes: [Finding] = []
        if let header {
            let countText = Words.count(keys, "key", "keys")
            let action = replaces ? "replaces waiting messages" : "discards duplicates"
            notes.append(Finding(.deduplication, "The queue \(action) by the header '\(header)', and has \(countText)"))
        }
        let parts = IntendedRemoval.allCases.compactMap { kind in removals[kind].map { kind.describe($0) } }
        if !parts.isEmpty { notes.append(Finding(.removed, "As requested, the queue has " + parts.listed())) }
        return notes
    }
}

extension IntendedRemoval {
    fileprivate func describe(_ count: Int) -> String {
        switch self {
        case .duplicates: "discarded " + Words.count(count, "duplicate", "duplicates")
        case .cancellations: "processed " + Words.count(count, "x-cancel message", "x-cancel messages")
        case .replaced, .cancelled, .removed, .moved: "\(rawValue) " + Words.count(count, "message", "messages")
        }
    }
}
