import AMQPClient
import ArgumentParser
import Bench
package import FaultProbes
import Foundation
import LocalCluster

struct AMQPAddresses {
    var addresses: [ClientSettings]

    /// - Throws: `ValidationError`.
    static func parse(_ list: String, tls: ClientTLS?) throws -> AMQPAddresses {
        let addresses: [ClientSettings]
        do { addresses = try ClientSettings.list(urls: list, tls: tls) } catch { throw ValidationError("\(error)") }
        guard Set(addresses.map(\.virtualHost)).count == 1 else {
            throw ValidationError("the addresses name different virtual hosts, so they would not reach the same queues")
        }
        return AMQPAddresses(addresses: addresses)
    }

    static func parse(_ list: String) throws -> AMQPAddresses { try parse(list, tls: nil) }

    /// The first node of a local cluster.
    static var local: AMQPAddresses {
        AMQPAddresses(addresses: [ClientSettings(host: "127.0.0.1", port: 5_672 + DefaultNodes.portOffset)])
    }
}

extension Cluster {
    var amqpAddresses: [ClientSettings] { (try? LocalLoad.addresses(of: members)) ?? [] }
}

extension FaultList: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

/// Reports an invalid option as the argument parser does.
func validating<Value>(_ body: () throws -> Value) throws -> Value {
    do { return try body() } catch BenchError.invalidOption(let reason) { throw ValidationError(reason) }
}

/// A property of a command that is set by the program, and not by an argument.
struct Unparsed<Value: Sendable>: Decodable, Sendable {
    var value: Value?

    init() {}
    init(from decoder: any Decoder) {}
}

/// A command that measures a broker. Exit codes: 0 success, 1 the broker violated a guarantee or the measurement
/// failed, 64 usage, 69 the broker could not be reached, 130 interrupted.
protocol MeasuringCommand: AsyncParsableCommand, Sendable {
    /// - Returns: whether the broker passed all checks.
    func measure() async throws -> Bool
}

extension MeasuringCommand {
    /// Measures until a signal arrives, and turns the result into an exit code.
    func runMeasurement() async throws {
        try await reportingMeasurementFailures {
            guard try await untilSignalled({ try await measure() }) else { throw ExitCode.failure }
        }
    }
}

func reportingMeasurementFailures(_ body: () async throws -> Void) async throws {
    do {
        try await body()
    } catch let error as BenchError {
        MeasuringOutput.status("")
        StandardError.write("warren: " + "\(error)".withoutLogins)
        switch error {
        case .invalidOption: throw ExitCode(EX_USAGE)
        case .setupFailed: throw ExitCode(EX_UNAVAILABLE)
        case .commandFailed, .faultFailed, .leaderMoved, .fileFailed: throw ExitCode.failure
        }
    } catch is CancellationError {
        MeasuringOutput.status("")
        throw ExitCode(130)
    }
}

/// Cancels `body` at SIGINT, SIGTERM or SIGHUP and waits for it, so that it can clean up.
private func untilSignalled<Value: Sendable>(
    _ body: @escaping @Sendable () async throws -> Value
) async throws -> Value {
    Interruption.trap()
    let bodyTask = Task { try await body() }
    let signalWatcher = Task {
        while Interruption.take() == nil { try await Task.sleep(for: .milliseconds(50)) }
        bodyTask.cancel()
    }
    defer { signalWatcher.cancel() }
    do {
        return try await bodyTask.value
    } catch BenchError.setupFailed where bodyTask.isCancelled {
        // A cancelled request fails with the same error as one that the broker did not answer.
        throw CancellationError()
    }
}
