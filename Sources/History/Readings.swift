import Primitives

/// A number for each measure; 0 unless told.
package struct Readings: Hashable, Sendable {
    private static let measures = Measure.allCases
    private static let levels = measures.filter(\.isLevel)
    private static let counts = measures.filter { !$0.isLevel }
    /// Sums of a day's numbers stay far from overflow, whatever a peer has said.
    static let largest: UInt64 = 1 << 60

    private var numbers = [UInt64](repeating: 0, count: measures.count)

    package init(_ numbers: KeyValuePairs<Measure, UInt64> = [:]) {
        for (measure, number) in numbers { self[measure] = number }
    }

    /// At most 2^60.
    package subscript(measure: Measure) -> UInt64 {
        get { numbers[measure.rawValue] }
        set { numbers[measure.rawValue] = min(newValue, Readings.largest) }
    }

    /// Whether anything was counted.
    package var hasCounts: Bool { Readings.counts.contains { self[$0] > 0 } }

    func hasSameLevels(as other: Readings) -> Bool { Readings.levels.allSatisfy { self[$0] == other[$0] } }

    /// Adds the counts of the time that follows, and takes its levels.
    package mutating func follow(by later: Readings) {
        for measure in Readings.levels { self[measure] = later[measure] }
        for measure in Readings.counts { self[measure] += later[measure] }
    }

    /// A bit for each measure that is not 0, then their numbers.
    func encode(into writer: inout ByteWriter) {
        var present: UInt64 = 0
        for (place, number) in numbers.enumerated() where number > 0 { present |= 1 << UInt64(place) }
        writer.writeVarint(present)
        for number in numbers where number > 0 { writer.writeVarint(number) }
    }

    /// Measures of a later release are passed over.
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        var present = try reader.readVarint()
        while present != 0 {
            let number = try reader.readVarint()
            if let measure = Measure(rawValue: present.trailingZeroBitCount) { self[measure] = number }
            present &= present - 1
        }
    }
}
