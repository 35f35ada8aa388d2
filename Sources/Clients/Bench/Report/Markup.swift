/// A fragment of HTML or SVG. Only literals are markup: interpolated strings are escaped, so that a name chosen by a
/// user or a broker always stays text.
package struct Markup: ExpressibleByStringInterpolation, Sendable {
    package struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var source = ""

        package init(literalCapacity: Int, interpolationCount: Int) {}

        package mutating func appendLiteral(_ literal: String) { source += literal }
        package mutating func appendInterpolation(_ number: Int) { source += String(number) }
        package mutating func appendInterpolation(_ coordinate: Double) {
            source += coordinate.fixed(1)
            if source.hasSuffix(".0") { source.removeLast(2) }
        }
        package mutating func appendInterpolation(markup: Markup) { source += markup.source }

        package mutating func appendInterpolation(_ text: String) {
            // Iterate over scalars: a `<` followed by a combining mark is another Character, and would not be escaped.
            for scalar in text.unicodeScalars {
                switch scalar {
                case "&": source += "&amp;"
                case "<": source += "&lt;"
                case ">": source += "&gt;"
                case "\"": source += "&quot;"
                case "\n": source += "\n"
                case "\0"..."\u{1F}": source += " "
                default: source.unicodeScalars.append(scalar)
                }
            }
        }
    }

    package private(set) var source: String

    package init(stringLiteral literal: String) { source = literal }
    package init(stringInterpolation: StringInterpolation) { source = stringInterpolation.source }

    package mutating func add(_ other: Markup) { source += other.source }
}
