package import Primitives

/// The environment of a ``LogWriterCore``: the clock, the helper threads and the callbacks to the node. No method may
/// block or call back into the core. Results return through ``LogWriterInput``.
package protocol LogWriterShell<Storage> {
    associatedtype Storage: Disk

    var now: Instant { get }

    /// Reports a sync, with the submissions that it has made durable.
    func synced(through frame: UInt64, _ completions: [LogCompletion])
    func spaceChanged(_ space: LogSpace)

    /// Asks which entries compaction must keep; see `ReclaimJob.ask`.
    func askLiveness(of locations: [EntryLocation])
    func reclaim(_ work: ReclaimWork<Storage>, notBefore: Instant)
    /// Reports entries that compaction has moved. The node must handle this before the next `askLiveness`.
    func relocated(_ relocations: [Relocation])
    /// Reports segments that compaction has removed, so that readers close them.
    func retired(_ segments: [UInt32])

    func prepare(_ preparation: SegmentPreparation<Storage>)
    /// Sets whether to finish the next segment as fast as possible, because the log has none ready.
    func setPreparationUrgent(_ isUrgent: Bool)

    /// Runs a scrub job. With a nil job, it only waits until `notBefore` and then reports `ScrubStep.waited`.
    func scrub(_ job: ScrubJob?, notBefore: Instant)
    func foundDamage(_ report: ScrubReport)
}
