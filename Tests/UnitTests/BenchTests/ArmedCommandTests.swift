import Bench
import FaultProbes
import Foundation
import Testing

@Suite struct ArmedCommandTests {
    /// The file to which the command logs its steps.
    private let log = FileManager.default.temporaryDirectory.appending(path: "armed-\(UUID().uuidString)").path()

    private func loggedSteps() throws -> String { try String(contentsOfFile: log, encoding: .utf8) }

    private func arm(_ script: String) async throws -> ArmedCommand {
        try await ArmedCommand.arm(["bash", "-c", script, "bash", log])
    }

    private let wellBehavedScript = """
        heal() { echo healed >>"$1"; }
        trap 'heal "$1"' EXIT
        echo prepared >>"$1"; echo armed
        read -r _ || exit 0
        echo made >>"$1"; echo struck
        while read -r _; do :; done
        """

    @Test func faultIsInjectedAndHealedOnDemand() async throws {
        defer { try? FileManager.default.removeItem(atPath: log) }
        let command = try await arm(wellBehavedScript)
        #expect(try loggedSteps() == "prepared\n")
        try command.inject()
        try await command.confirm()
        #expect(try loggedSteps() == "prepared\nmade\n")
        try await command.end()
        try await command.end()
        #expect(try loggedSteps() == "prepared\nmade\nhealed\n")
        #expect(throws: BenchError.self) { try command.inject() }
    }

    @Test func uninjectedFaultIsAlsoHealed() async throws {
        defer { try? FileManager.default.removeItem(atPath: log) }
        try await arm(wellBehavedScript).end()
        #expect(try loggedSteps() == "prepared\nhealed\n")
    }

    @Test func lastOutputLineIsTheFailureReason() async throws {
        await #expect(throws: BenchError.faultFailed("the fault command did not print 'armed': no root")) {
            _ = try await arm("echo no root; exit 1")
        }
        let failingCommand = try await arm("echo armed; read -r _; echo no rules; exit 1")
        try failingCommand.inject()
        await #expect(throws: BenchError.faultFailed("the fault command did not print 'struck': no rules")) {
            try await failingCommand.confirm()
        }
        await #expect(throws: BenchError.faultFailed("the fault was not undone: no rules")) {
            try await failingCommand.end()
        }
        await #expect(throws: BenchError.self) { _ = try await ArmedCommand.arm(["/nowhere/to be found"]) }
    }
}
