import ArgumentParser
import Bench
import FaultProbes
import Foundation
import ManagementFormat

struct CompareCommand: MeasuringCommand {
    static let configuration = CommandConfiguration(
        commandName: "compare", abstract: "Shows saved runs of 'warren measure' or 'warren failover' side by side.",
        discussion: """
            It names the conditions in which the runs differ, such as the broker, its failure timeout or the rate. \
            It judges nothing, and exits with 0; to fail a slower run, use 'warren failover --baseline'.
            """)

    private static let sizeLimit = 64 << 20

    @Argument(help: ArgumentHelp("From 1 to 8 files that --json has written.", valueName: "file"))
    var files: [String]

    @OptionGroup var output: ReportOptions

    func validate() throws {
        guard (1...8).contains(files.count) else { throw ValidationError("Give from 1 to 8 files.") }
    }

    func run() async throws { try await runMeasurement() }

    func measure() async throws -> Bool {
        let baseNames = files.map { URL(filePath: $0).deletingPathExtension().lastPathComponent }
        let names = Set(baseNames).count == files.count ? baseNames : files
        let comparison = RunComparison(try zip(files, names).flatMap(Self.runs))
        let environment = try output.begin(alsoWriting: [])
        MeasuringOutput.print(comparison.text)
        try output.conclude(with: comparison.verdictText) { try output.write(comparison.html(environment)) }
        return true
    }

    private static func runs(in path: String, name: String) throws -> [SavedRun] {
        guard let file = FileHandle(forReadingAtPath: path), let content = try? file.read(upToCount: sizeLimit + 1)
        else {
            throw BenchError.fileFailed("\(path) cannot be read, or is empty")
        }
        guard content.count <= sizeLimit else { throw BenchError.fileFailed("\(path) is larger than 64 MiB") }
        let document: JSON
        do { document = try JSONText.value(in: content) } catch {
            throw BenchError.fileFailed("\(path) is not JSON: \(error)")
        }
        let runs = SavedRun.all(in: document, name: name)
        guard !runs.isEmpty else {
            throw BenchError.fileFailed(
                "\(path) was not written by 'warren measure --json' or 'warren failover --json'")
        }
        return runs
    }
}
