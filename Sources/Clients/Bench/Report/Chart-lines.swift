extension Chart {
    /// A line through points in ascending order of x.
    package struct Line: Sendable {
        let name: String
        let colour: Colour
        let points: [(x: Double, y: Double)]

        /// The most points that are drawn.
        private static let limit = 600

        /// A long series is thinned by keeping the highest point of each stretch.
        package init(_ name: String, _ colour: Colour, _ points: [(x: Double, y: Double)]) {
            self.name = name
            self.colour = colour
            let bucketSize = points.count / Self.limit + 1
            self.points = stride(from: 0, to: points.count, by: bucketSize).compactMap { first in
                points[first..<min(points.count, first + bucketSize)].max { $0.y < $1.y }
            }
        }
    }

    /// A shaded range of x.
    package struct Band: Sendable {
        let name: String
        let colour: Colour
        let from: Double
        let to: Double
        let detail: String

        /// `name` appears in the legend and `detail` in the tooltip.
        package init(_ name: String, _ colour: Colour, from: Double, to: Double, detail: String) {
            self.name = name
            self.colour = colour
            self.from = from
            self.to = to
            self.detail = detail
        }
    }

    /// A chart of values over time.
    ///
    /// - Parameter marks: moments that get a dashed line and a label.
    package static func lines(
        _ caption: String, _ lines: [Line], bands: [Band] = [], marks: [(x: Double, label: String)] = [],
        x xLabel: String, y yLabel: String, width: Int = wide
    ) -> Chart {
        var keys: [(name: String, colour: Colour, opacity: Double)] = []
        if lines.count > 1 { keys += lines.map { ($0.name, $0.colour, 1) } }
        keys += bands.map { ($0.name, $0.colour, 0.4) }
        return Chart(caption, width: width) { chart in
            let left = 72.0
            let right = Double(chart.width) - 20
            let top = max(18, chart.legend(keys)) + 20
            let bottom = top + 172
            chart.height = Int(bottom) + 40
            let points = lines.flatMap(\.points)
            let x = Axis(
                min(0, points.map(\.x).min() ?? 0), points.map(\.x).max() ?? 1, from: left, to: right,
                ticks: Double(chart.width) / 70, roundsUp: false)
            let y = Axis(0, points.map(\.y).max() ?? 1, from: bottom, to: top)
            for tick in y.ticks {
                chart.rule(x1: left, y1: tick.position, x2: right, y2: tick.position)
                chart.text(tick.label, x: left - 6, y: tick.position + 4, anchor: "end")
            }
            chart.draw(ticks: x.ticks, below: bottom)
            for band in bands where band.to > band.from {
                chart.box(
                    x: x.position(band.from), y: top, width: max(1, x.position(band.to) - x.position(band.from)),
                    height: bottom - top, band.colour, opacity: 0.4, title: band.detail)
            }
            var free = 0.0
            for mark in marks {
                let (at, half) = (x.position(mark.x), Self.width(of: mark.label) / 2)
                chart.shapes.add(
                    "<path d=\"M\(at) \(top - 4)V\(bottom)\" stroke=\"#c53030\" stroke-dasharray=\"4 3\"/>\n")
                // Labels move aside rather than overlap.
                let middle = min(max(at, free + half), Double(chart.width) - half)
                chart.text(mark.label, x: middle, y: top - 8, anchor: "middle")
                free = middle + half + 6
            }
            for line in lines { chart.draw(line, x: x, y: y) }
            chart.rule(x1: left, y1: bottom, x2: right, y2: bottom, colour: Colour.grey.rawValue)
            chart.text(xLabel, x: (left + right) / 2, y: bottom + 35, anchor: "middle")
            chart.shapes.add(
                "<text transform=\"translate(11 \((top + bottom) / 2)) rotate(-90)\" text-anchor=\"middle\">")
            chart.shapes.add("\(yLabel)</text>\n")
        }
    }

    private mutating func draw(_ line: Line, x: Axis, y: Axis) {
        // The round cap of a repeated first point makes a series of one point visible.
        shapes.add("<polyline fill=\"none\" stroke-linejoin=\"round\" stroke-linecap=\"round\" ")
        shapes.add("stroke-width=\"\(line.points.count == 1 ? 6 : 1.5)\" stroke=\"\(line.colour.rawValue)\" points=\"")
        for point in line.points.prefix(1) + line.points {
            shapes.add("\(x.position(point.x)),\(y.position(point.y)) ")
        }
        shapes.add("\"/>\n")
    }
}
