package import Primitives

/// Metrics in Prometheus' text format, version 0.0.4.
package struct Exposition: Sendable {
    package typealias Labels = [(name: String, value: String)]

    package enum Kind: String, Sendable {
        case counter, gauge, untyped
    }

    package private(set) var text = ""

    /// While it is set, only these families are written, under their new names.
    private var selection: [String: String]?

    package init() {}

    mutating func write(only names: [String: String], _ add: (inout Exposition) -> Void) {
        selection = names
        add(&self)
        selection = nil
    }

    /// The lines that precede a family's samples.
    private mutating func begin(_ name: String, _ kind: String, _ help: String) {
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(kind)\n"
    }

    /// Writes a metric family, unless it has no samples.
    package mutating func family(
        _ kind: Kind, _ name: String, _ help: String, _ samples: [(labels: Labels, value: Double)]
    ) {
        family(kind, name, help, written: samples.map { (Exposition.text(of: $0.labels), $0.value) })
    }

    /// For labels that several families share: each is the result of `text(of:)`.
    mutating func family(
        _ kind: Kind, _ name: String, _ help: String, written samples: [(labels: String, value: Double)]
    ) {
        guard !samples.isEmpty, let name = selection == nil ? name : selection?[name] else { return }
        begin(name, kind.rawValue, help)
        for (labels, value) in samples { line(name, labels, value) }
    }

    package mutating func family(_ kind: Kind, _ name: String, _ help: String, _ value: Double) {
        family(kind, name, help, [([], value)])
    }

    /// A family of one histogram without labels. Its bounds and sum are divided by `unit`.
    package mutating func histogram(_ name: String, _ help: String, _ histogram: BucketHistogram, unit: Double = 1) {
        begin(name, "histogram", help)
        buckets(name, [], histogram, unit: unit)
    }

    /// Writes a family of histograms, unless it is empty.
    mutating func histograms(_ name: String, _ help: String, _ series: [(Labels, BucketHistogram)]) {
        guard !series.isEmpty else { return }
        begin(name, "histogram", help)
        for (labels, histogram) in series { buckets(name, labels, histogram, unit: 1) }
    }

    private mutating func buckets(_ name: String, _ labels: Labels, _ histogram: BucketHistogram, unit: Double) {
        var count: UInt64 = 0
        for (index, number) in histogram.counts.enumerated() {
            count += number
            let isLast = index == histogram.bounds.count
            let bound = isLast ? "+Inf" : Exposition.number(Double(histogram.bounds[index]) / unit)
            line(name + "_bucket", Exposition.text(of: labels + [("le", bound)]), Double(count))
        }
        line(name + "_sum", Exposition.text(of: labels), Double(histogram.sum) / unit)
        line(name + "_count", Exposition.text(of: labels), Double(count))
    }

    private mutating func line(_ name: String, _ labels: String, _ value: Double) {
        for part in [name, labels, " ", Exposition.number(value), "\n"] { text += part }
    }

    static func text(of labels: Labels) -> String {
        labels.isEmpty ? "" : "{" + labels.map { "\($0.name)=\"\(escape($0.value))\"" }.joined(separator: ",") + "}"
    }

    private static func number(_ value: Double) -> String {
        value == value.rounded() && abs(value) < 1e15 ? Int64(value).description : value.description
    }

    private static func escape(_ value: String) -> String {
        guard value.utf8.contains(where: { $0 == 0x5C || $0 == 0x22 || $0 == 0x0A }) else { return value }
        // Iterate over scalars: a `Character` would hide a quote before a combining accent, or an LF after a CR.
        var text = String.UnicodeScalarView()
        for scalar in value.unicodeScalars {
            switch scalar {
            case "\\", "\"": text += ["\\", scalar]
            case "\n": text += ["\\", "n"]
            default: text.append(scalar)
            }
        }
        return String(text)
    }
}
