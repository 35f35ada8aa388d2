import Foundation
import Gateway
import Glibc
import Logging
import ManagementFormat
import Settings

extension Logger {
    /// Writes where `log.console` and `log.file` say, without ever waiting for it.
    ///
    /// - Throws: when the file cannot be written.
    static func forServer(_ configuration: ServerConfiguration) throws(ConfigurationError) -> Logger {
        let (log, name) = (configuration.log, configuration.nodeName)
        var handlers: [any LogHandler] = []
        if log.writesConsole {
            handlers.append(log.handler(log.console, name: name, to: DescriptorStream(descriptor: STDERR_FILENO)))
        }
        if let path = log.filePath {
            handlers.append(log.handler(log.file, name: name, to: try DescriptorStream(appendingTo: path)))
        }
        if handlers.isEmpty {
            // Whoever wants no log still wants to know why there is no node.
            var last = log.handler(log.console, name: name, to: DescriptorStream(descriptor: STDERR_FILENO))
            last.logLevel = .critical
            handlers.append(last)
        }
        return Logger(label: name) { [handlers] _ in MultiplexLogHandler(handlers) }
    }
}

extension LogOptions {
    fileprivate func handler(_ output: LogOutput, name: String, to stream: DescriptorStream) -> any LogHandler {
        // The thread that writes has nobody to wait for but itself.
        var own = handler(output, name: name, stream: stream)
        own.logLevel = .trace
        let notices = Logger(label: name) { [own] _ in own }
        let thread = LogThread(stream) { count in
            notices.warning(
                "log lines were dropped because the log output was too slow", metadata: ["count": "\(count)"])
        }
        var handler = handler(output, name: name, stream: thread)
        handler.logLevel = Logger.Level(rawValue: output.level ?? level) ?? .info
        return handler
    }

    private func handler(
        _ output: LogOutput, name: String, stream: any TextOutputStream & Sendable
    ) -> any LogHandler {
        switch output.format {
        case .plaintext: OneLineLogHandler(label: name, stream: stream)
        case .json: JSONLogHandler(node: name, stream: stream)
        }
    }
}

extension DescriptorStream {
    /// What rotates the file has to copy and truncate it.
    fileprivate init(appendingTo path: String) throws(ConfigurationError) {
        descriptor = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o640)
        guard descriptor >= 0 else {
            throw ConfigurationError("log.file = \(path): cannot be written: \(String(cString: strerror(errno)))")
        }
    }
}

/// An object in each line, with RabbitMQ's names: `time`, `level`, `msg`. Beside them are `node`, `module` and the
/// metadata.
private struct JSONLogHandler: LogHandler {
    let node: String
    let stream: any TextOutputStream & Sendable
    var logLevel = Logger.Level.info
    var metadata = Logger.Metadata()

    init(node: String, stream: any TextOutputStream & Sendable) {
        self.node = node
        self.stream = stream
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var members = metadata.merging(event.metadata ?? [:]) { $1 }.mapValues { JSON.string("\($0)") }
        members["time"] = .string(Date().formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true)))
        members["level"] = .string(event.level.rawValue)
        members["msg"] = .string("\(event.message)")
        members["node"] = .string(node)
        members["module"] = .string(event.source)
        var stream = stream
        stream.write("\(JSON.object(members))\n")
    }
}
