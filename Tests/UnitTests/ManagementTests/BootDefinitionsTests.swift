import Foundation
import Gateway
import Management
import Testing
import Topology

@Suite struct BootDefinitionsTests {
    private func read(_ path: String) throws -> (Data, String) {
        guard let bytes = FileManager.default.contents(atPath: path) else { throw ConfigurationError("cannot be read") }
        return (bytes, String(decoding: bytes, as: UTF8.self))
    }

    @Test func readsAllFilesOfADirectory() throws {
        let directory = FileManager.default.temporaryDirectory.appending(path: "definitions-\(UUID())")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        let user = #"{"users":[{"name":"u","password_hash":"","tags":[]}]}"#
        let access = #"{"permissions":[{"user":"u","vhost":"v","configure":"","write":"","read":""}]}"#
        for (name, text) in [("2.json", access), ("1.json", user), ("notes", "no JSON")] {
            try Data(text.utf8).write(to: directory.appending(path: name))
        }
        #expect(try BootDefinitions(directory.path(), read: read).initialUser?.user.name == "u")
        let file = directory.appending(path: "notes").path()
        let error = #expect(throws: ConfigurationError.self) { _ = try BootDefinitions(file, read: read) }
        #expect(
            error?.description
                == "load_definitions = \(file): the definitions are not valid JSON: line 1, column 1: "
                + "'no' is not a JSON value"
        )
        let missing = #expect(throws: ConfigurationError.self) { _ = try BootDefinitions(file + "-2", read: read) }
        #expect(missing?.description == "load_definitions = \(file)-2: cannot be read")
    }
}
