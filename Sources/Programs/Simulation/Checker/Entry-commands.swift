import Primitives
import QuorumQueue

extension Entry {
    var commands: [Command] {
        headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            var commands: [Command] = []
            while let command = try? reader.next() { commands.append(command) }
            return commands
        }
    }
}
