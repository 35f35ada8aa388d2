extension Chart {
    /// A line through points in ascending order of x.
    package struct Line: Sendable {
        let name: String
        let colour: Palette
        let points: [(x: Double, y: Double)]

        private static let limit = 600

        /// A long series is downsampled by keeping the highest point of each bucket.
        package init(_ name: String, _ colour: Palette, _ points: [(x: Double, y: Double)]) {
            self.name = name
            self.colour = colour
            let bucketSize = points.count / Self.limit + 1
            self.points = stride(from: 0, to: points.count, by: bucketSize).compactMap { first in
                points[first..<min(points.count, first + bucketSize)].max { $0.y < $1.y }
            }
        }
    }

    /// Turns latencies by the time of sending into the age of the oldest unanswered message, which rises during an
    /// outage and not before it. Both coordinates must have the same unit.
    package static func ages(of latencies: [(x: Double, y: Double)]) -> [(x: Double, y: Double)] {
        guard let first = latencies.first, let last = latencies.last else { return [] }
        let spacing = (last.x - first.x) / Double(latencies.count)
        var points: [(x: Double, y: Double)] = []
        for (sent, latency) in latencies {
            let previousAnswerTime = points.last?.x ?? sent
            guard sent + latency > previousAnswerTime else { continue }
            if max(latency, points.last?.y ?? 0) > 3 * spacing {
                points.append((max(sent, previousAnswerTime), max(0, previousAnswerTime - sent)))
            }
            points.append((sent + latency, latency))
        }
        return points
    }

    /// A shaded range of x.
    package struct Band: Sendable {
        let name: String
        let colour: Palette
        let from: Double
        let to: Double
        let detail: String

        /// `name` appears in the legend and `detail` in the tooltip.
        package init(_ name: String, _ colour: Palette, from: Double, to: Double, detail: String) {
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
        var keys: [(name: String, colour: Palette, opacity: Double)] = []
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
            var nextLabelStart = 0.0
            for mark in marks {
                let (at, halfLabelWidth) = (x.position(mark.x), Self.width(of: mark.label) / 2)
                chart.dashes(x: at, from: top - 4, to: bottom)
                // Labels move aside rather than overlap.
                let middle = min(max(at, nextLabelStart + halfLabelWidth), Double(chart.width) - halfLabelWidth)
                chart.text(mark.label, x: middle, y: top - 8, anchor: "middle")
                nextLabelStart = middle + halfLabelWidth + 6
            }
            for line in lines { chart.draw(line, x: x.position, y: y.position) }
            chart.rule(x1: left, y1: bottom, x2: right, y2: bottom, colour: .grey)
            chart.text(xLabel, x: (left + right) / 2, y: bottom + 35, anchor: "middle")
            chart.shapes.add(
                "<text transform=\"translate(11 \((top + bottom) / 2)) rotate(-90)\" text-anchor=\"middle\">")
            chart.shapes.add("\(yLabel)</text>\n")
        }
    }

    mutating func draw(_ line: Line, x: (Double) -> Double, y: (Double) -> Double) {
        // The round cap of a repeated first point makes a series of one point visible.
        shapes.add("<polyline fill=\"none\" stroke-linejoin=\"round\" stroke-linecap=\"round\" ")
        shapes.add("stroke-width=\"\(line.points.count == 1 ? 6 : 1.5)\" stroke=\"\(line.colour.code)\" points=\"")
        let points = line.points
        let corners = points.indices.filter {
            $0 == 0 || $0 == points.count - 1 || points[$0 - 1].y != points[$0].y || points[$0 + 1].y != points[$0].y
        }
        for point in points.prefix(1) + corners.map({ points[$0] }) {
            shapes.add("\(x(point.x)),\(y(point.y)) ")
        }
        shapes.add("\"/>\n")
    }
}
