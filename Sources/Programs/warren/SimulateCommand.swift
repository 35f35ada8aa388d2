import ArgumentParser
import CPlatform
import Foundation
import SimulatorArguments

/// Validates the simulator's options, then replaces this process with the simulator's executable.
struct SimulateCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "simulate", abstract: SimulatorArguments.abstract, discussion: SimulatorArguments.discussion)

    @OptionGroup var arguments: SimulatorArguments

    func run() throws {
        let location = SimulatorLocation()
        guard let command = location.findCommand(), let program = command.first else {
            StandardError.write(
                """
                warren: the simulator is missing: copy warren-simulator from the same package or build to \
                \(location.besideServer)
                """)
            throw ExitCode.failure
        }
        let options = CommandLine.arguments.dropFirst().drop { $0 != "simulate" }.dropFirst()
        var words: [UnsafeMutablePointer<CChar>?] = (command + options).map { strdup($0) } + [nil]
        let error = warren_execute(program, &words)
        StandardError.write("warren: cannot run \(program): \(String(cString: warren_error_text(error)))")
        throw ExitCode.failure
    }
}
