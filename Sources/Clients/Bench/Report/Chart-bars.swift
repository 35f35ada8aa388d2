import ManagementFormat

extension Chart {
    package struct Segment: Sendable {
        /// The name in the legend; empty for none.
        let name: String
        let colour: Palette
        let value: Double
        let opacity: Double

        package init(_ name: String, _ colour: Palette, _ value: Double, opacity: Double = 1) {
            self.name = name
            self.colour = colour
            self.value = value
            self.opacity = opacity
        }
    }

    /// A horizontal bar with a label before it and its value after it.
    package struct Bar: Sendable {
        let label: String
        let segments: [Segment]
        let note: String

        package init(_ label: String, _ segments: [Segment], note: String) {
            self.label = label.count > 56 ? String(label.prefix(55)) + "…" : label
            self.segments = segments
            self.note = note
        }

        var length: Double { segments.reduce(0) { $0 + $1.value } }
    }

    /// A chart of horizontal stacked bars on one scale.
    ///
    /// - Parameter start: where the bars begin. If that is below 0, a line marks 0.
    package static func bars(
        _ caption: String, _ bars: [Bar], unit: String, from start: Double = 0, width: Int = wide
    ) -> Chart {
        Chart(caption, width: width) { chart in
            let step = bars.count > 10 ? 16.0 : 24.0
            let legendEntries = bars.flatMap(\.segments).filter { !$0.name.isEmpty }
            let top = chart.legend(legendEntries.map { ($0.name, $0.colour, $0.opacity) }) + 6
            let labelWidth = bars.map { Self.width(of: $0.label) }.max() ?? 0
            // On a phone, long labels go above their bars.
            let isStacked = chart.isForPhone && labelWidth > 90
            let headings = bars.map { isStacked ? chart.wrap($0.label, within: Double(chart.width) - 12) : [] }
            let bottom = top + step * Double(bars.count) + 16 * Double(headings.joined().count)
            chart.height = Int(bottom) + 40
            let left = isStacked ? 12 : labelWidth + 12
            let right = Double(chart.width) - (bars.map { Self.width(of: $0.note) }.max() ?? 0) - 14
            let x = Axis(
                start, start + (bars.map(\.length).max() ?? 1), from: left, to: right,
                ticks: max(2, (right - left) / 60), roundsUp: start == 0)
            for tick in x.ticks {
                chart.rule(x1: tick.position, y1: top, x2: tick.position, y2: bottom)
                chart.text(tick.label, x: tick.position, y: bottom + 15, anchor: "middle")
            }
            var y = top
            for (bar, heading) in zip(bars, headings) {
                for line in heading {
                    y += 16
                    chart.text(line, x: left, y: y - 2)
                }
                if !isStacked { chart.text(bar.label, x: left - 8, y: y + step / 2 + 4, anchor: "end") }
                var sum = start
                for segment in bar.segments where segment.value > 0 {
                    chart.box(
                        x: x.position(sum), y: y + 3, width: max(2, x.position(sum + segment.value) - x.position(sum)),
                        height: step - 6, segment.colour, opacity: segment.opacity,
                        title: start < 0 ? segment.name : "\(segment.name) \(segment.value.fixed(1)) \(unit)")
                    sum += segment.value
                }
                if start < 0 { chart.dashes(x: x.position(0), from: y, to: y + step) }
                chart.text(bar.note, x: x.position(sum) + 6, y: y + step / 2 + 4)
                y += step
            }
            chart.text(unit, x: (left + right) / 2, y: bottom + 33, anchor: "middle")
        }
    }

    /// A histogram whose bins are `binWidth` wide and start at `first`.
    package static func histogram(
        _ caption: String, counts: [Int], first: UInt64, binWidth: UInt64, x xLabel: String, width: Int = wide
    ) -> Chart {
        Chart(caption, width: width) { chart in
            chart.height = 170
            let bottom = 130.0
            let barWidth = min(60, (Double(chart.width) - 60) / Double(max(1, counts.count)))
            let left = (Double(chart.width) - barWidth * Double(counts.count)) / 2
            let highestCount = Double(max(1, counts.max() ?? 1))
            let labelEvery = Int(48 / barWidth) + 1
            for bin in 0...counts.count {
                let x = left + barWidth * Double(bin)
                let edge = first + UInt64(bin) * binWidth
                chart.rule(x1: x, y1: bottom, x2: x, y2: bottom + 4, colour: .grey)
                if bin % labelEvery == 0 { chart.text(edge.withCommas, x: x, y: bottom + 17, anchor: "middle") }
                guard bin < counts.count, counts[bin] > 0 else { continue }
                let height = Double(counts[bin]) / highestCount * 108
                chart.box(
                    x: x + 1, y: bottom - height, width: barWidth - 2, height: height, .blue,
                    title: "\(edge)–\(edge + binWidth) ms: \(counts[bin])")
                chart.text("\(counts[bin])", x: x + barWidth / 2, y: bottom - height - 5, anchor: "middle")
            }
            chart.rule(x1: 20, y1: bottom, x2: Double(chart.width) - 20, y2: bottom, colour: .grey)
            chart.text(xLabel, x: Double(chart.width) / 2, y: bottom + 35, anchor: "middle")
        }
    }
}
