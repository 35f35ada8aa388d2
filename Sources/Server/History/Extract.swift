package import Primitives

/// A part of a history, for transfer to another node.
package struct Extract: Sendable {
    package internal(set) var series: [Subject: Series] = [:]
    var marks: [Mark] = []

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        marks.encode(into: &writer)
        for (subject, series) in series {
            subject.encode(into: &writer)
            series.encode(into: &writer)
        }
        return writer.withUnsafeBytes { [UInt8]($0) }
    }
}

extension Extract {
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { bytes throws(DecodingFailure) in
            var reader = ByteReader(bytes)
            var extract = Extract(marks: try [Mark](decoding: &reader))
            while !reader.isAtEnd {
                let subject = try Subject(decoding: &reader)
                let series = try Series(decoding: &reader)
                if let subject { extract.series[subject] = series }
            }
            return extract
        }
    }
}
