import Foundation
import Gateway
import Glibc
import Logging
import Settings

extension Logger {
    /// Returns a logger that writes to the outputs of `log.console` and `log.file`, and never blocks on them.
    ///
    /// - Throws: when the file cannot be written.
    static func forServer(_ configuration: ServerConfiguration) throws(ConfigurationError) -> Logger {
        let log = configuration.log
        let name = configuration.nodeName
        var handlers: [any LogHandler] = []
        if log.writesConsole {
            handlers.append(log.handler(log.console, name: name, to: DescriptorStream(descriptor: STDERR_FILENO)))
        }
        if let path = log.filePath {
            handlers.append(log.handler(log.file, name: name, to: try DescriptorStream(appendingTo: path)))
        }
        if handlers.isEmpty {
            // Even with logging turned off, the operator must learn why a node has exited.
            var fallbackHandler = log.handler(log.console, name: name, to: DescriptorStream(descriptor: STDERR_FILENO))
            fallbackHandler.logLevel = .critical
            handlers.append(fallbackHandler)
        }
        return Logger(label: name) { [handlers] _ in MultiplexLogHandler(handlers) }
    }
}

extension LogOptions {
    fileprivate func handler(_ output: LogOutput, name: String, to stream: DescriptorStream) -> any LogHandler {
        // The log thread reports dropped lines directly to the output, because that blocks no other thread.
        var directHandler = OneLineLogHandler(node: name, format: output.format, stream: stream)
        directHandler.logLevel = .trace
        let dropLogger = Logger(label: name) { [directHandler] _ in directHandler }
        let thread = LogThread(stream) { count in
            dropLogger.warning(
                "log lines were dropped because the log output was too slow", metadata: ["count": "\(count)"])
        }
        var handler = OneLineLogHandler(node: name, format: output.format, stream: thread)
        handler.logLevel = Logger.Level(rawValue: output.level ?? level) ?? .info
        return handler
    }
}

extension DescriptorStream {
    /// Opens the log file. It is never reopened, so log rotation must copy and truncate it.
    fileprivate init(appendingTo path: String) throws(ConfigurationError) {
        descriptor = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o640)
        guard descriptor >= 0 else {
            throw ConfigurationError("log.file = \(path): cannot be written: \(String(cString: strerror(errno)))")
        }
    }
}
