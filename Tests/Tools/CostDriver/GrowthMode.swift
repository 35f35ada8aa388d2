import Glibc
import Primitives

/// The commands behind `Tests/cost --growth`. Each row runs twice, the second time at ten times the size.
enum GrowthMode: String {
    /// Prints the names of all rows.
    case list = "growth-rows"
    /// Runs rows at their reduced sizes, for a tool that counts instructions. Prints the name and size of each run.
    case count = "growth-count"
    /// Runs rows at their full sizes. Prints for each the name, the large size, the loop's processor time at both
    /// sizes, and its longest turn at the large size, in microseconds. Four figures of the large run follow: the peak
    /// of the heap, the heap once the queues are empty, both in KiB, and the numbers of queues and bindings.
    case time = "growth-time"

    /// - Parameter arguments: an empty directory and the names of rows, unless the mode is `list`.
    func run(_ arguments: [String]) throws {
        if self == .list { return GrowthRow.all.forEach { print($0.name) } }
        guard let directory = arguments.first else { throw CostFailure("\(rawValue) needs a directory") }
        for name in arguments.dropFirst() {
            guard let row = GrowthRow.all.first(where: { $0.name == name }) else {
                throw CostFailure("no row '\(name)'")
            }
            let size = self == .time ? row.size : row.reducedSize
            let (small, _) = try run(row, size: size / 10, in: directory)
            let (large, bench) = try run(row, size: size, in: directory)
            var figures = [size]
            if self == .time {
                figures += [small.total, large.total, large.longest].map { Int($0.nanoseconds / 1_000) }
                let left = try bench.drain()
                figures += [bench.heap.peak >> 10, left.bytes >> 10, left.queues, left.bindings]
            }
            print(name, figures.map(String.init).joined(separator: " "))
        }
    }

    private func run(_ row: GrowthRow, size: Int, in parent: String) throws -> (TurnMeter, GrowthBench) {
        let directory = "\(parent)/\(row.name)-\(size)"
        guard mkdir(directory, 0o700) == 0 else { throw CostFailure("\(directory) cannot be created") }
        let meter = TurnMeter(readsClock: self == .time)
        do {
            let bench = try GrowthBench(directory: directory, meter: meter)
            try bench.measure(try row.prepare(bench, size))
            return (meter, bench)
        } catch {
            throw CostFailure("\(row.name) at size \(size): \(error)")
        }
    }
}
