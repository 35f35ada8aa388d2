import CHeap
import Primitives

/// Measures how much the process's heap has grown since the meter was made.
struct HeapMeter {
    /// Measuring walks the allocator's free lists, so it is done only once for this much of the loop's time.
    private static let interval = Interval.milliseconds(2)

    private let baseline = HeapMeter.bytesInUse
    private var unsampled = Interval.zero
    /// The largest growth that was seen, in bytes.
    private(set) var peak = 0

    private static var bytesInUse: Int {
        let heap = warren_measure_heap()
        return Int(heap.allocated) - Int(heap.unused)
    }

    /// The present growth, in bytes.
    var growth: Int { HeapMeter.bytesInUse - baseline }

    mutating func noteTurn(_ time: Interval) {
        unsampled = unsampled + time
        guard unsampled >= HeapMeter.interval else { return }
        unsampled = .zero
        peak = max(peak, growth)
    }
}
