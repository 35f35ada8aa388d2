package import Primitives

/// A node's statistics since its last report, covering the node, the exchanges that its clients use and the queues that
/// it leads. Unchanged subjects are omitted.
package struct Report: Sendable {
    package struct Entry: Hashable, Sendable {
        package var subject: Subject
        package var readings: Readings
        /// See ``Series/unroutableKey``.
        package var unroutableKey: String?

        package init(_ subject: Subject, _ readings: Readings, unroutableKey: String? = nil) {
            self.subject = subject
            self.readings = readings
            self.unroutableKey = unroutableKey
        }
    }

    package var entries: [Entry]
    package var marks: [Mark]

    package init(_ entries: [Entry] = [], marks: [Mark] = []) {
        self.entries = entries
        self.marks = marks
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        marks.encode(into: &writer)
        for entry in entries {
            entry.subject.encode(into: &writer)
            entry.readings.encode(into: &writer)
            writer.write(UInt8(entry.unroutableKey == nil ? 0 : 1))
            if let key = entry.unroutableKey { writer.writeLengthPrefixed(key) }
        }
        return writer.withUnsafeBytes { [UInt8]($0) }
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { bytes throws(DecodingFailure) in
            var reader = ByteReader(bytes)
            var report = Report(marks: try [Mark](decoding: &reader))
            while !reader.isAtEnd {
                let subject = try Subject(decoding: &reader)
                let readings = try Readings(decoding: &reader)
                let unroutableKey = try reader.read(UInt8.self) == 0 ? nil : try reader.readString(limit: 1_024)
                if let subject { report.entries.append(Entry(subject, readings, unroutableKey: unroutableKey)) }
            }
            return report
        }
    }
}

extension [Mark] {
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(count))
        for mark in self { mark.encode(into: &writer) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init()
        for _ in 0..<(try reader.readVarint()) {
            if let mark = try Mark(decoding: &reader) { append(mark) }
        }
    }
}
