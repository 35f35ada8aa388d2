/// The policies of a virtual host in matching order: highest priority first, then by name.
struct PolicyTable: Sendable {
    private struct Row: Sendable {
        let record: PolicyRecord
        let pattern: PermissionPattern

        init(_ record: PolicyRecord) {
            self.record = record
            // An empty policy pattern matches every name, whereas an empty permission pattern grants nothing.
            pattern = PermissionPattern(record.pattern.isEmpty ? ".*" : record.pattern)
        }

        func precedes(_ other: Row) -> Bool {
            record.priority == other.record.priority
                ? record.name.precedesInBytes(other.record.name) : record.priority > other.record.priority
        }

        func isNamed(_ kind: PolicyKind, _ name: String) -> Bool {
            record.kind == kind && record.name.hasSameBytes(as: name)
        }
    }

    private var rows: [Row] = []

    var isEmpty: Bool { rows.isEmpty }
    var count: Int { rows.count }
    var records: [PolicyRecord] { rows.map(\.record) }

    var brokenRecords: [PolicyRecord] { rows.filter(\.pattern.isBroken).map(\.record) }

    func find(_ kind: PolicyKind, _ name: String) -> PolicyRecord? {
        rows.first { $0.isNamed(kind, name) }?.record
    }

    mutating func put(_ record: PolicyRecord) {
        _ = remove(record.kind, record.name)
        let row = Row(record)
        rows.insert(row, at: rows.firstIndex { row.precedes($0) } ?? rows.count)
    }

    mutating func remove(_ kind: PolicyKind, _ name: String) -> PolicyRecord? {
        guard let index = rows.firstIndex(where: { $0.isNamed(kind, name) }) else { return nil }
        return rows.remove(at: index).record
    }

    /// The one policy of its kind that applies to a queue.
    /// A quorum queue that was declared without a type also takes policies for classic queues, since it would be one in
    /// RabbitMQ.
    ///
    /// - Parameter prefersClassic: if such a queue matches one policy for each type, it takes that for classic queues.
    func policy(_ kind: PolicyKind, of queue: QueueRecord, prefersClassic: Bool) -> PolicyRecord? {
        guard !queue.isHistory, queue.isRoutable else { return nil }
        func first(_ isTargeted: (PolicyRecord) -> Bool) -> PolicyRecord? {
            rows.first { $0.record.kind == kind && isTargeted($0.record) && $0.pattern.matches(queue.name) }?.record
        }
        let type = queue.type
        guard type == .quorum, queue.declaredType == nil else { return first(type.isTargeted) }
        let topPolicy = first(\.appliesToUntypedQueues)
        let preferredType: QueueType = prefersClassic ? .classic : .quorum
        guard let topPolicy, !preferredType.isTargeted(by: topPolicy),
            let typedPolicy = first(preferredType.isTargeted),
            typedPolicy.scope == (prefersClassic ? .classicQueues : .quorumQueues)
        else {
            return topPolicy
        }
        return typedPolicy
    }

    func policy(_ kind: PolicyKind, ofExchange name: String) -> PolicyRecord? {
        rows.first { row in
            row.record.kind == kind && (row.record.scope == .all || row.record.scope == .exchanges)
                && row.pattern.matches(name)
        }?.record
    }
}

extension PolicyRecord {
    fileprivate var appliesToUntypedQueues: Bool {
        guard scope == .all || scope == .queues else {
            return QueueType.quorum.isTargeted(by: self) || QueueType.classic.isTargeted(by: self)
        }
        return !definition.fields.contains { PolicySetting.onlyForStreams.contains($0.name) }
    }
}

extension QueueType {
    /// Whether the policy applies to queues of the type.
    fileprivate func isTargeted(by policy: PolicyRecord) -> Bool {
        let unsupportedKeys: Set<String>
        switch (policy.scope, self) {
        case (.all, .quorum), (.queues, .quorum), (.quorumQueues, .quorum):
            unsupportedKeys = PolicySetting.foreignToQuorumQueues
        case (.all, .classic), (.queues, .classic), (.classicQueues, .classic):
            unsupportedKeys = PolicySetting.foreignToClassicQueues
        case (.all, .stream), (.queues, .stream), (.streams, .stream): unsupportedKeys = PolicySetting.foreignToStreams
        default: return false
        }
        return !policy.definition.fields.contains { unsupportedKeys.contains($0.name) }
    }
}
