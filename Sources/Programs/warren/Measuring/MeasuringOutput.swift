import ArgumentParser
import Bench
import Foundation
import Gateway

struct ReportOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Write a self-contained HTML report to this file.", valueName: "file"))
    var report: String?

    /// A wrapper script passes its name after its own arguments, so that the report shows what the user typed.
    @Option(help: .private)
    var invokedAs: String?

    /// Checks that the output files can be written, so that a long run is not wasted, and describes the run.
    ///
    /// - Parameter hiddenCount: trailing arguments to hide, because another program's may contain passwords.
    func begin(alsoWriting otherPaths: [String?], reading inputs: [String?] = [], hiding hiddenCount: Int = 0)
        throws(BenchError) -> RunEnvironment
    {
        func resolved(_ path: String) -> String { URL(filePath: path).resolvingSymlinksInPath().path }
        var used = Set(inputs.compactMap { $0.map(resolved) })
        for case let path? in [report] + otherPaths {
            try ReportFile.checkWritable(path)
            // A device or a pipe, such as /dev/stdout, takes any number of documents.
            var status = stat()
            if stat(path, &status) == 0 && status.st_mode & S_IFMT != S_IFREG { continue }
            try require(
                used.insert(resolved(path)).inserted,
                "\(path) is named twice, and would be overwritten")
        }
        var arguments =
            ["warren"] + CommandLine.arguments.dropFirst().dropLast(hiddenCount) + (hiddenCount > 0 ? ["..."] : [])
        if let optionIndex = arguments.firstIndex(of: "--invoked-as") { arguments.removeFirst(optionIndex + 1) }
        let date = Date().ISO8601Format().prefix(16).replacing("T", with: " ") + " UTC"
        return RunEnvironment(date: String(date), version: Release.version, arguments: arguments)
    }

    func write(_ html: @autoclosure () -> String) throws(BenchError) {
        guard let report else { return }
        try ReportFile.write(html(), to: report)
        MeasuringOutput.print("\nReport: \(report)")
    }

    /// Writes a run's JSON. An interrupted run does not replace an existing file, which may be a baseline.
    func write(json: @autoclosure () -> String, to path: String?, isInterrupted: Bool = false) throws(BenchError) {
        guard var path else { return }
        let attributes = try? FileManager.default.attributesOfItem(
            atPath: URL(filePath: path).resolvingSymlinksInPath().path)
        if isInterrupted, attributes?[.type] as? FileAttributeType == .typeRegular, attributes?[.size] as? UInt64 != 0 {
            let existingPath = path
            path = (path.hasSuffix(".json") ? String(path.dropLast(5)) : path) + ".interrupted.json"
            MeasuringOutput.print("\n\(existingPath) stays as it is; the interrupted run is in \(path)")
        }
        try ReportFile.write(json() + "\n", to: path)
    }

    /// Writes the files, and then prints the verdict even if that has failed.
    func conclude(with verdict: String, _ writeFiles: () throws -> Void) rethrows {
        defer { MeasuringOutput.print("\n" + verdict) }
        try writeFiles()
    }
}

/// The output of a measuring command: lines on standard output, and on a terminal a status line below them.
enum MeasuringOutput {
    private static let showsStatus = isatty(STDOUT_FILENO) != 0 && ProcessInfo.processInfo.environment["TERM"] != "dumb"

    static func print(_ text: String) {
        status("")
        Swift.print(text)
        fflush(nil)
    }

    /// Replaces the status line. Does nothing unless the output is a terminal.
    static func status(_ text: String) {
        guard showsStatus else { return }
        Swift.print("\r\u{1b}[K" + text.prefix(min(TerminalText.columns, Terminal.size.width) - 1), terminator: "")
        fflush(nil)
    }

    static func showingElapsedTime<Value>(_ activity: String, _ body: () async throws -> Value) async rethrows -> Value
    {
        let ticker = Task {
            for second in 0... {
                status("\(activity): \(second) s")
                try await Task.sleep(for: .seconds(1))
            }
        }
        defer { ticker.cancel() }
        return try await body()
    }
}
