package import ManagementFormat
package import Primitives

extension JSON {
    /// A measured value, rounded to three decimal places.
    package static func rounded(_ value: Double?) -> JSON {
        guard let value else { return .null }
        guard value.magnitude < 1e15 else { return .number(value) }
        // Adding zero turns a negative zero into zero.
        return .number((value * 1_000).rounded() / 1_000 + 0)
    }

    package static func count(_ value: (some BinaryInteger)?) -> JSON {
        value.map { Int64(exactly: $0).map { .integer($0) } ?? .unsigned(UInt64(clamping: $0)) } ?? .null
    }

    package static func optional(_ text: String?) -> JSON { text.map(JSON.string) ?? .null }

    package static func strings(_ texts: [String]) -> JSON { .array(texts.map(JSON.string)) }

    package static func milliseconds(_ time: Interval?) -> JSON { time?.json ?? .null }
}

extension Double {
    package func fixed(_ digits: Int) -> String {
        guard isFinite, magnitude < 1e15 else { return "\(self)" }
        var scale: Int64 = 1
        for _ in 0..<digits { scale *= 10 }
        let scaled = Int64((magnitude * Double(scale)).rounded())
        let sign = self < 0 && scaled > 0 ? "-" : ""
        guard digits > 0 else { return "\(sign)\(scaled)" }
        let fraction = String(scaled % scale)
        return "\(sign)\(scaled / scale)." + String(repeating: "0", count: digits - fraction.count) + fraction
    }
}
