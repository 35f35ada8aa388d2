extension Chart {
    /// What one participant did, in order, with times in milliseconds.
    package struct Lane: Sendable {
        let name: String
        let events: [(time: Double, text: String)]

        package init(_ name: String, _ events: [(time: Double, text: String)]) {
            self.name = name
            self.events = events
        }
    }

    /// A chart of events over time. Each event has a row of its own, so that labels never overlap.
    package static func lanes(_ caption: String, _ lanes: [Lane], bands: [Band], x label: String) -> Chart {
        Chart(caption, width: wide) { chart in
            let right = Double(chart.width)
            let times = lanes.flatMap(\.events).map(\.time) + bands.flatMap { [$0.from, $0.to] }
            let x = BrokenAxis(times, from: 12, to: right - 12)
            let top = chart.legend(bands.map { ($0.name, $0.colour, 0.4) }) + 6
            // Draw the lanes into a copy first: they determine the height of the bands, but go on top of them.
            var foreground = chart
            foreground.shapes = ""
            var bottom = top
            for lane in lanes { bottom = foreground.draw(lane, x: x, top: bottom) }
            for band in bands where band.to > band.from {
                chart.box(
                    x: x.position(band.from), y: top, width: max(1, x.position(band.to) - x.position(band.from)),
                    height: bottom - top, band.colour, opacity: 0.2, title: band.detail)
            }
            chart.rule(x1: 0, y1: bottom, x2: right, y2: bottom, colour: .grey)
            for middle in x.breaks {
                chart.box(x: middle - 3, y: top, width: 6, height: bottom - top + 1, .panel, title: "a shortened wait")
                for edge in [middle - 3, middle + 3] {
                    chart.rule(x1: edge - 3, y1: bottom + 6, x2: edge + 3, y2: bottom - 6, colour: .ink)
                }
            }
            chart.shapes.add(foreground.shapes)
            chart.draw(ticks: x.ticks, below: bottom)
            let note = x.breaks.isEmpty ? "" : "; // marks a shortened wait"
            chart.text(label + note, x: right / 2, y: bottom + 35, anchor: "middle")
            chart.height = Int(bottom) + 40
        }
    }

    /// A chart with one lane of bands for each participant, on an axis that starts at 0.
    package static func spans(
        _ caption: String, _ lanes: [(name: String, bands: [Band])], until end: Double, x label: String
    ) -> Chart {
        Chart(caption, width: wide) { chart in
            let right = Double(chart.width)
            let x = Axis(0, end, from: 12, to: right - 12, roundsUp: false)
            var y = chart.legend(lanes.flatMap(\.bands).map { ($0.name, $0.colour, 1) }) + 6
            for lane in lanes {
                chart.text(chart.wrap(lane.name, within: right - 24).first ?? "", x: 12, y: y + 14)
                for band in lane.bands {
                    let width = max(2, x.position(band.to) - x.position(band.from))
                    chart.box(
                        x: x.position(band.from), y: y + 19, width: width, height: 12, band.colour, title: band.detail)
                }
                y += 37
                chart.rule(x1: 0, y1: y, x2: right, y2: y)
            }
            chart.draw(ticks: x.ticks, below: y)
            chart.text(label, x: right / 2, y: y + 35, anchor: "middle")
            chart.height = Int(y) + 40
        }
    }

    private mutating func draw(_ lane: Lane, x axis: BrokenAxis, top: Double) -> Double {
        rule(x1: 0, y1: top, x2: Double(width), y2: top, colour: .grey)
        var y = top + 2
        for line in wrap(lane.name, within: Double(width) * 0.9) {
            y += 15
            shapes.add("<text x=\"4\" y=\"\(y)\" font-weight=\"bold\">\(line)</text>\n")
        }
        for event in lane.events {
            let x = axis.position(event.time)
            let label = "\(event.time.fixed(1)) ms: \(event.text)"
            let (before, after) = (x - 9, Double(width) - x - 9)
            let isAfter = after >= min(before, Self.width(of: label))
            y += 4
            shapes.add("<circle cx=\"\(x)\" cy=\"\(y + 10)\" r=\"4\"/>\n")
            for line in wrap(label, within: isAfter ? after : before) {
                y += 14
                text(line, x: isAfter ? x + 9 : x - 9, y: y, anchor: isAfter ? "start" : "end")
            }
        }
        return y + 9
    }
}
