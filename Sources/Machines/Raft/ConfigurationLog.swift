import Primitives

/// The configurations in a group's log. The newest applies, committed or not, until its entry is truncated.
struct ConfigurationLog: Sendable {
    /// The configurations by ascending log index, starting with the one in force at the snapshot. Never empty.
    private(set) var all: [IndexedConfiguration]

    init(_ configuration: RaftConfiguration) {
        all = [IndexedConfiguration(index: .zero, configuration: configuration)]
    }

    var newest: IndexedConfiguration { all[all.count - 1] }
    var previous: IndexedConfiguration? { all.count > 1 ? all[all.count - 2] : nil }

    /// The configuration in force at `index`; the oldest known one if that part of the log was compacted.
    func configuration(at index: LogIndex) -> IndexedConfiguration { all.last { $0.index <= index } ?? all[0] }

    /// The configuration in force at `index`, and all later ones.
    func inForce(from index: LogIndex) -> ArraySlice<IndexedConfiguration> {
        all[(all.lastIndex { $0.index <= index } ?? 0)...]
    }

    mutating func append(_ indexedConfiguration: IndexedConfiguration) {
        precondition(indexedConfiguration.index > newest.index, "configurations out of order")
        all.append(indexedConfiguration)
    }

    /// Drops the configurations at or after `index`, which must be above the snapshot index.
    mutating func truncate(from index: LogIndex) {
        while all.count > 1, newest.index >= index { all.removeLast() }
    }

    /// Drops the configurations that precede the one in force at `index`, the new snapshot index.
    mutating func compact(through index: LogIndex) {
        guard let position = all.lastIndex(where: { $0.index <= index }), position > 0 else { return }
        all.removeFirst(position)
    }

    /// Replaces the configurations up to `index` with that of a snapshot. Later ones remain only if `keepsSuffix`.
    mutating func restart(after index: LogIndex, with indexedConfiguration: IndexedConfiguration, keepsSuffix: Bool) {
        all = [indexedConfiguration] + (keepsSuffix ? all.filter { $0.index > index } : [])
    }
}
