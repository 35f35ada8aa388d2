import ArgumentParser
import Bench
import Foundation
import ManagementClient
import ManagementFormat

struct CompareCommand: MeasuringCommand {
    static let configuration = CommandConfiguration(
        commandName: "compare", abstract: "Shows saved runs of measure, failover, storm or bench side by side.",
        discussion: """
            Each figure is a median with its range, and with its ratio to the first file. It also names the conditions \
            in which the runs differ, such as the broker, its failure timeout or the rate.

            Without --max-ratio, it judges nothing and exits with 0.
            """)

    @Argument(help: ArgumentHelp("From 1 to 8 files that --json has written.", valueName: "file"))
    var files: [String]

    @Option(
        help: "Fail if a later file is more than this many times as slow as the first, or has failed its own checks.")
    var maxRatio: Double?

    @OptionGroup var output: ReportOptions

    func validate() throws {
        guard (1...8).contains(files.count) else { throw ValidationError("Give from 1 to 8 files.") }
        guard maxRatio.map({ $0 > 0 && $0.isFinite }) ?? true else {
            throw ValidationError("--max-ratio must be positive.")
        }
    }

    func run() async throws { try await runMeasurement() }

    func measure() async throws -> Bool {
        let baseNames = files.map { URL(filePath: $0).deletingPathExtension().lastPathComponent }
        let names = Set(baseNames).count == files.count ? baseNames : files
        var runs = try zip(files, names).flatMap { path, name in
            try SavedValue.read(path) { RunRecord.all(in: $0, name: name) }
        }
        guard maxRatio == nil || runs.count > 1 else { throw BenchError.invalidOption("--max-ratio needs two runs") }
        // Equal labels would make the columns ambiguous.
        if Set(runs.map(\.name)).count < runs.count {
            for index in runs.indices { runs[index].name += " (\(index + 1))" }
        }
        var comparison = RunComparison(runs)
        comparison.maximumRatio = maxRatio
        let environment = try output.begin(alsoWriting: [], reading: files)
        try output.write(comparison.html(environment))
        MeasuringOutput.print(
            comparison.text.split(separator: "\n", omittingEmptySubsequences: false).map { String($0).printable }
                .joined(separator: "\n"))
        return comparison.isOk
    }
}

extension SavedValue {
    /// Reads the runs in a file that `--json` has written.
    ///
    /// - Throws: `fileFailed`, which names any value that cannot be read.
    static func read<Run>(_ path: String, _ runs: (SavedValue) -> [Run]) throws -> [Run] {
        let content: String
        do { content = try TextFile(path).text } catch { throw BenchError.fileFailed("\(path) \(error)") }
        let document: SavedValue
        do { document = SavedValue(try JSONText.value(in: content)) } catch {
            throw BenchError.fileFailed("\(path) is not JSON: \(error)")
        }
        let found = runs(document)
        guard !found.isEmpty else {
            throw BenchError.fileFailed("\(path) was not written by --json of a measuring command")
        }
        if let defect = document.defect { throw BenchError.fileFailed("\(path): \(defect)") }
        return found
    }
}
