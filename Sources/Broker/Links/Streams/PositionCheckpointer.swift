import Gateway
import Primitives

/// Keeps a shovel's `StreamPosition` in the metadata, slightly behind the position in memory.
///
/// A *runner* is the process that runs the shovel. Its first write claims the position: it succeeds only if no earlier
/// runner has moved it since it was read, and earlier runners cannot move it afterwards.
final class PositionCheckpointer {
    private static let interval = Interval.seconds(1)

    private let state: LinkState
    private let epoch: UInt64
    private let context: LinkContext
    /// The stored position as this runner read it, even if it belongs to another source.
    private var loadedPosition: StreamPosition?
    private var lastWrite: Instant?
    private var isWriting = false
    private var hasFailed = false
    private(set) var saved: StreamPosition?
    /// The number of records that were moved after `saved`.
    var unsavedCount = 0
    var onSaved: () -> Void = {}

    init(token: UInt64, epoch: UInt64, _ context: LinkContext) {
        state = LinkState(shovel: token)
        self.epoch = epoch
        self.context = context
    }

    private var storedPosition: StreamPosition? { StreamPosition(state.value(in: context.gateway.node.topology)) }

    /// Whether an earlier runner has moved the position since `load`.
    var isOutdated: Bool {
        guard saved == nil, let storedPosition else { return false }
        return storedPosition.epoch < epoch && storedPosition != loadedPosition
    }

    func load(for source: StreamSource) -> StreamPosition? {
        loadedPosition = storedPosition
        guard var position = loadedPosition, position.source == source.digest, !context.planted(.shovelForgetsPosition)
        else {
            return nil
        }
        // Drop the landmark, because a different filter may exclude that record.
        if position.filter != source.filter { position.landmark = nil }
        position.filter = source.filter
        position.epoch = epoch
        return position
    }

    /// Starts a write if one is due. After a failure, even an urgent one waits a little.
    func save(_ position: StreamPosition?, isUrgent: Bool) {
        guard !isWriting else { return }
        // Reset the count, which also includes queue messages with offsets that did not change the position.
        guard position != saved else {
            unsavedCount = 0
            return
        }
        let wait = !isUrgent ? PositionCheckpointer.interval : hasFailed ? .milliseconds(50) : .zero
        guard lastWrite.map({ context.now - $0 >= wait }) ?? true, !isOutdated, storedPosition?.epoch ?? 0 <= epoch
        else {
            return
        }
        isWriting = true
        lastWrite = context.now
        let coveredCount = unsavedCount
        state.store(position?.stored, on: context.gateway.node) { [self] isStored in
            isWriting = false
            hasFailed = !isStored
            guard isStored else { return }
            saved = position
            unsavedCount -= coveredCount
            onSaved()
        }
    }
}
