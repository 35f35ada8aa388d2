import Primitives

/// A value for each measure, 0 by default.
package struct Readings: Hashable, Sendable {
    private static let measures = Measure.allCases
    private static let gaugeMeasures = measures.filter(\.isGauge)
    private static let counterMeasures = measures.filter { !$0.isGauge }
    /// The cap on every value, so that sums cannot overflow whatever a peer reports.
    static let largest: UInt64 = 1 << 60

    private var numbers = [UInt64](repeating: 0, count: measures.count)

    package init(_ numbers: KeyValuePairs<Measure, UInt64> = [:]) {
        for (measure, number) in numbers { self[measure] = number }
    }

    /// Values are clamped to 2^60.
    package subscript(measure: Measure) -> UInt64 {
        get { numbers[measure.rawValue] }
        set { numbers[measure.rawValue] = min(newValue, Readings.largest) }
    }

    package var hasCounts: Bool { Readings.counterMeasures.contains { self[$0] > 0 } }

    func hasSameGauges(as other: Readings) -> Bool { Readings.gaugeMeasures.allSatisfy { self[$0] == other[$0] } }

    /// Merges in the following interval: adds its counters and adopts its gauges.
    package mutating func follow(by later: Readings) {
        adoptGauges(of: later)
        for measure in Readings.counterMeasures { self[measure] += later[measure] }
    }

    mutating func adoptGauges(of other: Readings) {
        for measure in Readings.gaugeMeasures { self[measure] = other[measure] }
    }

    /// Writes a bitmap of the nonzero measures, followed by their values.
    func encode(into writer: inout ByteWriter) {
        var presenceBitmap: UInt64 = 0
        for (index, number) in numbers.enumerated() where number > 0 { presenceBitmap |= 1 << UInt64(index) }
        writer.writeVarint(presenceBitmap)
        for number in numbers where number > 0 { writer.writeVarint(number) }
    }

    /// Skips measures that a later release has added.
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        var presenceBitmap = try reader.readVarint()
        while presenceBitmap != 0 {
            let number = try reader.readVarint()
            if let measure = Measure(rawValue: presenceBitmap.trailingZeroBitCount) { self[measure] = number }
            presenceBitmap &= presenceBitmap - 1
        }
    }
}
