import ManagementFormat
import Primitives

/// The results of one load on each broker.
package struct ComparisonRow: Sendable {
    let scenario: LoadScenario
    /// Indexed by broker, then by run. Each broker has at least one run.
    let reports: [[LoadReport]]

    package init(scenario: LoadScenario, reports: [[LoadReport]]) {
        self.scenario = scenario
        self.reports = reports
    }

    struct Metric: Sendable {
        let name: String
        let title: String
        let digits: Int
        /// The minimum number of confirms for which the metric is meaningful.
        var samples: UInt64 = 0
        let value: @Sendable (LoadReport) -> Double?

        static let confirmed = Metric(name: "confirmed_per_s", title: "confirmed messages/s", digits: 0) {
            $0.options.declaresOnly ? nil : $0.confirmRate
        }
        static let medianLatency = latency("confirm_p50_ms", "median", \.p50, samples: 1)

        /// In the order of a table's rows.
        static let all = [
            confirmed,
            Metric(name: "drained_per_s", title: "drained messages/s", digits: 0) { $0.drainRate },
            medianLatency,
            latency("confirm_p99_ms", "p99", \.p99, samples: 100),
            latency("confirm_p999_ms", "p99.9", \.p999, samples: 1_000),
            Metric(name: "server_cpu_s_per_million", title: "CPU seconds per million messages", digits: 2) {
                $0.serverCPUPerMillion
            },
            Metric(name: "idle_resident_mib", title: "memory before the run (MiB)", digits: 0) {
                $0.idleResidentBytes.map { Double($0) / Double(1 << 20) }
            },
            Metric(name: "server_resident_mib", title: "memory after the run (MiB)", digits: 0) {
                $0.serverResidentBytes.map { Double($0) / Double(1 << 20) }
            },
            Metric(name: "declare_ms", title: "time per declaration (ms)", digits: 2, value: \.declareMilliseconds),
            Metric(name: "resident_kib_per_queue", title: "memory per queue and process (KiB)", digits: 1) {
                $0.residentBytesPerQueue.map { $0 / 1_024 }
            },
        ]

        private static func latency(
            _ name: String, _ title: String, _ percentile: any KeyPath<LatencySummary, Interval> & Sendable,
            samples: UInt64
        ) -> Metric {
            Metric(name: name, title: "\(title) confirm latency (ms)", digits: 2, samples: samples) {
                $0.confirmLatency.count > 0 ? $0.confirmLatency[keyPath: percentile].inMilliseconds : nil
            }
        }
    }

    /// The median over a broker's runs; nil if they lack this metric.
    func median(_ metric: Metric, of broker: Int) -> Double? {
        let values = reports[broker].compactMap(metric.value).sorted()
        guard !values.isEmpty else { return nil }
        let upper = values[values.count / 2]
        return values.count % 2 == 1 ? upper : (upper + values[values.count / 2 - 1]) / 2
    }

    /// The first broker's median divided by the second's.
    func ratio(_ metric: Metric) -> Double? {
        guard reports.count == 2, let firstMedian = median(metric, of: 0), let secondMedian = median(metric, of: 1),
            secondMedian > 0
        else { return nil }
        return firstMedian / secondMedian
    }
}

/// The results of all loads: medians over the runs and, with two brokers, the ratios of the first to the second.
package struct ComparisonReport: Sendable {
    let rows: [ComparisonRow]

    package init(rows: [ComparisonRow]) { self.rows = rows }

    /// Whether no message was lost, duplicated or reordered in any run.
    package var isClean: Bool { rows.allSatisfy { $0.reports.allSatisfy { $0.allSatisfy(\.isClean) } } }

    /// The whole report, including the individual runs, as one line of JSON.
    package var json: String {
        let document: JSON = [
            "ok": .bool(isClean),
            "loads": .array(
                rows.map { row in
                    [
                        "name": .string(row.scenario.name), "title": .string(row.scenario.title),
                        "brokers": .array(row.reports.indices.map { broker(row, $0) }),
                        "ratios": .object(ratios(row)),
                    ]
                }),
        ]
        return document.description
    }

    private func broker(_ row: ComparisonRow, _ index: Int) -> JSON {
        var medians: [String: JSON] = [:]
        for metric in ComparisonRow.Metric.all {
            medians[metric.name] = row.median(metric, of: index).map { .rounded($0) } ?? .null
        }
        return [
            "server": .string(row.reports[index].last?.server.name ?? ""), "medians": .object(medians),
            "runs": .array(row.reports[index].map(\.document)),
        ]
    }

    private func ratios(_ row: ComparisonRow) -> [String: JSON] {
        var ratios: [String: JSON] = [:]
        for metric in ComparisonRow.Metric.all { ratios[metric.name] = row.ratio(metric).map { .rounded($0) } }
        return ratios
    }
}
