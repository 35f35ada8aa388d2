import Management
import Primitives
import Testing

/// Prometheus' text format.
@Suite struct ExpositionTests {
    @Test func writesFamilies() {
        var metrics = Exposition()
        metrics.family(.gauge, "a", "What it is", [([("queue", #"a"b\c"#), ("vhost", "/")], 1.5), ([], 3)])
        metrics.family(.counter, "b_total", "More", 12_345_678)
        metrics.family(.gauge, "nothing", "Left out", [])
        #expect(
            metrics.text == """
                # HELP a What it is
                # TYPE a gauge
                a{queue="a\\"b\\\\c",vhost="/"} 1.5
                a 3
                # HELP b_total More
                # TYPE b_total counter
                b_total 12345678

                """)
    }

    /// A quote, backslash or line feed may be part of a longer `Character`, as with a combining mark or CRLF.
    @Test func labelEscapingIgnoresGraphemeClusters() {
        var metrics = Exposition()
        metrics.family(.gauge, "a", "What", [([("queue", "x\"\u{301}\\\u{301}\r\ny\n\u{301}")], 1)])
        #expect(
            metrics.text.utf8.elementsEqual(
                "# HELP a What\n# TYPE a gauge\na{queue=\"x\\\"\u{301}\\\\\u{301}\r\\ny\\n\u{301}\"} 1\n".utf8))
    }

    @Test func histogramBucketsAreCumulative() {
        var histogram = BucketHistogram(bounds: [100, 2_000_000])
        for value: UInt64 in [5, 500, 5_000_000] { histogram.note(value) }
        var metrics = Exposition()
        metrics.histogram("s", "Sizes", histogram)
        let lines = metrics.text.split(separator: "\n").dropFirst(2)
        #expect(
            lines == [
                #"s_bucket{le="100"} 1"#, #"s_bucket{le="2000000"} 2"#, #"s_bucket{le="+Inf"} 3"#, "s_sum 5000505",
                "s_count 3",
            ])
    }
}
