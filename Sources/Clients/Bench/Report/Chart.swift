import ManagementFormat
import Primitives

/// A chart as SVG. It uses no style sheet, so it looks the same inside a page and as a file.
package struct Chart: Sendable {
    package static let wide = 1_040
    package static let narrow = 510
    /// The width of the second drawing, which a small screen shows instead of shrinking the text.
    private static let phone = 350

    private(set) var width = Chart.phone
    var height = 0
    /// A description for screen readers and the caption.
    let caption: String
    var shapes: Markup = ""
    private var phoneElement: Markup = ""

    /// - Parameter draw: adds the shapes and sets the height. It is called once for each width.
    init(_ caption: String, width: Int, draw: (inout Chart) -> Void) {
        self.caption = caption
        var phoneChart = self
        draw(&phoneChart)
        phoneElement = phoneChart.element
        self.width = width
        draw(&self)
    }

    var isForPhone: Bool { width == Self.phone }

    /// An `svg` element for each width. The page's style sheet shows one of them.
    var markup: Markup { "\(markup: element)\(markup: phoneElement)" }

    private var element: Markup {
        """
        <svg class="\(isForPhone ? "phone" : "full")" viewBox="0 0 \(width) \(height)" role="img" \
        aria-label="\(caption)" font-size="12" fill="\(Palette.faint.code)">
        \(markup: shapes)</svg>
        """
    }

    /// A standalone SVG document with a heading and the charts one below the other.
    package static func document(heading: String, _ charts: [Chart]) -> String {
        var body: Markup = ""
        var y = 10
        for line in TerminalText.wrap(heading).split(separator: "\n") {
            y += 22
            body.add("<text x=\"20\" y=\"\(y)\" font-size=\"16\">\(String(line))</text>\n")
        }
        for chart in charts {
            body.add("<text x=\"20\" y=\"\(y + 36)\" font-weight=\"bold\">\(chart.caption)</text>\n")
            body.add("<g transform=\"translate(20 \(y + 46))\">\(markup: chart.shapes)</g>\n")
            y += 46 + chart.height
        }
        let document: Markup = """
            <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 \(wide + 40) \(y + 20)" font-family="sans-serif" \
            font-size="12" fill="\(Palette.faint.code)">
            <rect width="100%" height="100%" fill="#fff"/>
            \(markup: body)</svg>

            """
        return document.source
    }

    // MARK: Shapes

    /// An estimate of the width of a label, which SVG cannot measure in advance.
    static func width(of text: String) -> Double { Double(text.count) * 6.8 }
    static func boldWidth(of text: String) -> Double { width(of: text) * 1.15 }

    func wrap(_ text: String, within availableWidth: Double) -> [String] {
        text.wrapped(to: Int(availableWidth / Self.width(of: "x")), splitsLongWords: true).split(separator: "\n").map(
            String.init)
    }

    mutating func text(_ text: String, x: Double, y: Double, anchor: String = "start") {
        shapes.add("<text x=\"\(x)\" y=\"\(y)\"")
        if anchor != "start" { shapes.add(" text-anchor=\"\(anchor)\"") }
        shapes.add(">\(text)</text>\n")
    }

    mutating func rule(x1: Double, y1: Double, x2: Double, y2: Double, colour: Palette = .line) {
        shapes.add("<path d=\"M\(x1) \(y1)L\(x2) \(y2)\" stroke=\"\(colour.code)\"/>\n")
    }

    mutating func dashes(x: Double, from top: Double, to bottom: Double) {
        shapes.add("<path d=\"M\(x) \(top)V\(bottom)\" stroke=\"\(Palette.ink.code)\" stroke-dasharray=\"4 3\"/>\n")
    }

    mutating func box(
        x: Double, y: Double, width: Double, height: Double, _ colour: Palette, opacity: Double = 1, title: String
    ) {
        shapes.add("<rect x=\"\(x)\" y=\"\(y)\" width=\"\(width)\" height=\"\(height)\" fill=\"\(colour.code)\"")
        if opacity < 1 { shapes.add(" fill-opacity=\"\(opacity)\"") }
        // A touch screen shows no tooltips.
        shapes.add(isForPhone ? "/>\n" : "><title>\(title)</title></rect>\n")
    }

    mutating func draw(ticks: [(position: Double, label: String)], below y: Double) {
        for tick in ticks {
            rule(x1: tick.position, y1: y, x2: tick.position, y2: y + 4, colour: .grey)
            text(tick.label, x: tick.position, y: y + 17, anchor: "middle")
        }
    }

    /// Draws rows of colour keys along the top edge, and returns their height. Repeated names appear once.
    mutating func legend(_ keys: [(name: String, colour: Palette, opacity: Double)]) -> Double {
        var (x, bottom) = (Double.infinity, 0.0)
        var seen: Set<String> = []
        for key in keys where seen.insert(key.name).inserted {
            if x + 14 + Self.width(of: key.name) > Double(width) { (x, bottom) = (4, bottom + 18) }
            box(x: x, y: bottom - 15, width: 10, height: 10, key.colour, opacity: key.opacity, title: key.name)
            text(key.name, x: x + 14, y: bottom - 6)
            x += Self.width(of: key.name) + 26
        }
        return bottom
    }
}

/// A linear scale with round tick values.
struct Axis {
    let low: Double
    let high: Double
    private let step: Double
    private let start: Double
    private let end: Double

    /// Maps `low...high` to the coordinates from `start` to `end`.
    ///
    /// - Parameter roundsUp: extends the range to the next tick.
    init(_ low: Double, _ high: Double, from start: Double, to end: Double, ticks: Double = 5, roundsUp: Bool = true) {
        let span = high > low && (high - low).isFinite ? high - low : 1
        var unit = 0.001
        while unit * 10 * ticks < span { unit *= 10 }
        step = [unit, unit * 2, unit * 5].first { $0 * ticks >= span } ?? unit * 10
        self.low = low
        self.high = roundsUp ? ((low + span) / step).rounded(.up) * step : low + span
        self.start = start
        self.end = end
    }

    func position(_ value: Double) -> Double {
        start + (min(max(value, low), high) - low) / (high - low) * (end - start)
    }

    var ticks: [(position: Double, label: String)] {
        let digits = step > 0.9 ? 0 : step > 0.09 ? 1 : step > 0.009 ? 2 : 3
        return stride(from: (low / step).rounded(.up) * step, through: high + step / 1_000, by: step).map {
            (position($0), digits == 0 ? $0.withCommas : $0.fixed(digits))
        }
    }
}
