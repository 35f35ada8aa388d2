import ArgumentParser
import Foundation
import LogStore
import Primitives
import StreamLog

struct StoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "store", abstract: "Inspects the data directory of a stopped node, without changing it.",
        subcommands: [Verify.self, Dump.self])

    struct Verify: InspectionCommand {
        static let configuration = CommandConfiguration(
            commandName: "verify",
            abstract: "Verifies all checksums in a data directory. Exits with 1 if it finds damage.",
            discussion: """
                A torn tail is an incomplete last write from a crash. It was never confirmed to a client, so it is \
                reported but does not count as damage.
                """)

        @Argument(help: "The node's data directory (data_dir).")
        var directory: String

        func run(_ inspection: DirectoryInspection<ReadOnlyDisk>) throws(LogStoreFailure) -> Bool {
            let result = try inspection.verify()
            for problem in result.problems { print(problem) }
            let streams = try streamFiles(verifying: true)
            for stream in streams {
                print(StoreListing.line(stream))
                for problem in stream.problems { print(problem) }
            }
            let problems = result.problems.count + streams.reduce(0) { $0 + $1.problems.count }
            for tornTail in result.tornTails { print(tornTail) }
            print(
                "\(result.segments) segments, \(result.frames) frames, \(result.records) records, "
                    + "\(result.bytes) bytes verified, \(problems) problems")
            return problems == 0
        }
    }

    struct Dump: InspectionCommand {
        static let configuration = CommandConfiguration(
            commandName: "dump", abstract: "Prints the log segments, Raft groups and streams in a data directory.")

        @Argument(help: "The node's data directory (data_dir).")
        var directory: String

        @Option(help: "Show only this Raft group. Group 0 is the cluster's metadata.")
        var group: UInt64?

        @Flag(help: "Print one line for each log entry.")
        var entries = false

        @Flag(help: "Print the log entries that each snapshot still refers to.")
        var snapshots = false

        func run(_ inspection: DirectoryInspection<ReadOnlyDisk>) throws(LogStoreFailure) -> Bool {
            let contents = try inspection.contents()
            let groups = contents.groups.filter { group == nil || $0.recovered.group.rawValue == group }
            if let group, groups.isEmpty {
                printError("there is no group \(group)")
                return false
            }
            if group == nil { contents.segments.forEach { print(StoreListing.line($0)) } }
            for group in groups {
                StoreListing.lines(group).forEach { print($0) }
                if snapshots { StoreListing.live(group.recovered).forEach { print($0) } }
                if entries { StoreListing.entries(group.recovered).forEach { print($0) } }
            }
            for stream in try streamFiles(verifying: false) where group == nil || stream.group.rawValue == group {
                print(StoreListing.line(stream))
            }
            if group == nil && !contents.removedGroups.isEmpty {
                print("removed groups: " + contents.removedGroups.map { "\($0.rawValue)" }.joined(separator: " "))
            }
            return true
        }
    }
}

protocol DataDirectoryCommand: ParsableCommand {
    var directory: String { get }
}

extension DataDirectoryCommand {
    /// Runs `body`. If the data directory cannot be used, prints the reason and fails with exit code 1.
    func exitingOnFailure<Result>(_ body: () throws(LogStoreFailure) -> Result) throws -> Result {
        do throws(LogStoreFailure) {
            return try body()
        } catch {
            printError(reason(error))
            throw ExitCode.failure
        }
    }

    func openInspection() throws(LogStoreFailure) -> DirectoryInspection<ReadOnlyDisk> {
        let disk: ReadOnlyDisk
        do throws(DiskFailure) { disk = try ReadOnlyDisk(path: directory) } catch { throw .disk(error) }
        return try DirectoryInspection(disk: disk)
    }

    func streamFiles(verifying: Bool) throws(LogStoreFailure) -> [StreamFileReport] {
        do throws(DiskFailure) {
            return try StreamFileReport.all(on: try ReadOnlyDisk(path: directory), verifying: verifying)
        } catch {
            throw .disk(error)
        }
    }

    private func reason(_ failure: LogStoreFailure) -> String {
        switch failure {
        case .disk(.notFound(directory)): "\(directory) does not exist"
        case .disk(.notFound(let name)): "there is no file '\(name)' in \(directory)"
        case .disk(.system(EWOULDBLOCK, "lock", _)): "\(directory) is in use by a running node"
        case .identityMissing: "\(directory) contains no Warren data"
        default: "\(directory): \(failure)"
        }
    }
}

/// A command that reads a data directory. It exits with 1 if its check fails or the directory cannot be read.
protocol InspectionCommand: DataDirectoryCommand {
    /// - Returns: whether the command succeeded.
    func run(_ inspection: DirectoryInspection<ReadOnlyDisk>) throws(LogStoreFailure) -> Bool
}

extension InspectionCommand {
    func run() throws {
        let hasSucceeded = try exitingOnFailure { () throws(LogStoreFailure) in try run(try openInspection()) }
        if !hasSucceeded { throw ExitCode.failure }
    }
}
