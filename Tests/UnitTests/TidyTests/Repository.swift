import Foundation

/// A Swift source file, with the lines and imports that the rules check.
struct SourceFile {
    /// The target that contains the file.
    var module: String
    /// Path from the repository's root.
    var path: String
    var text: String
    var lines: [Substring]

    init(module: String, path: String, text: String) {
        self.module = module
        self.path = path
        self.text = text
        var lines = text.split(separator: "\n", omittingEmptySubsequences: false)
        if lines.last?.isEmpty == true { lines.removeLast() }
        self.lines = lines
    }

    var isGenerated: Bool { path.hasSuffix("+generated.swift") }
    /// Whether the file is part of the I/O shell around a pure core.
    var isShell: Bool { path.contains("/Shell/") }

    /// The line without a comment at its end.
    static func code(_ line: Substring) -> Substring {
        line[..<(line.firstRange(of: "//")?.lowerBound ?? line.endIndex)]
    }

    /// The imported modules and their line numbers.
    var imports: [(line: Int, module: String)] {
        lines.enumerated().compactMap { number, line in
            let words = SourceFile.code(line).split(separator: " ")
            guard let index = words.firstIndex(of: "import"), words[..<index].allSatisfy(SourceFile.mayPrecedeImport)
            else { return nil }
            let kinds: Set<Substring> = ["struct", "class", "enum", "protocol", "func", "var", "let", "typealias"]
            guard let name = words[(index + 1)...].first(where: { !kinds.contains($0) }) else { return nil }
            return (number + 1, String(name.prefix { $0 != "." }))
        }
    }

    private static func mayPrecedeImport(_ word: Substring) -> Bool {
        word.hasPrefix("@") || ["public", "package", "internal", "fileprivate", "private"].contains(word)
    }
}

/// The files that the rules check.
struct Repository {
    let root: URL

    /// The repository that contains this file.
    static let this = Repository(
        root: URL(fileURLWithPath: #filePath).resolvingSymlinksInPath().deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent())

    /// The paths of the folders directly in `folder`, sorted.
    func folders(in folder: String) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: root.appendingPathComponent(folder).path)
            .map { "\(folder)/\($0)" }.filter(isDirectory).sorted()
    }

    /// The targets of `Sources` or `Tests`, which lie two levels down.
    func targets(in folder: String) throws -> [(name: String, path: String)] {
        try folders(in: folder).flatMap(folders).map { (String($0.split(separator: "/")[2]), $0) }
    }

    /// All Swift files in `folder`, sorted by path.
    func files(in folder: String) throws -> [SourceFile] {
        var files: [SourceFile] = []
        for (target, base) in try targets(in: folder) {
            for name in try FileManager.default.subpathsOfDirectory(atPath: root.appendingPathComponent(base).path)
            where name.hasSuffix(".swift") {
                let path = "\(base)/\(name)"
                guard let text = text(of: path) else { throw CocoaError(.fileReadUnknown) }
                files.append(SourceFile(module: target, path: path, text: text))
            }
        }
        return files.sorted { $0.path < $1.path }
    }

    /// The README, the manual and the Markdown files of the targets.
    func pages() throws -> [Page] {
        let paths = try ["docs", "Sources"].flatMap { folder in
            try FileManager.default.subpathsOfDirectory(atPath: root.appendingPathComponent(folder).path)
                .filter { $0.hasSuffix(".md") }.sorted().map { "\(folder)/\($0)" }
        }
        return try (["README.md"] + paths).map { path in
            guard let text = text(of: path) else { throw CocoaError(.fileReadUnknown) }
            return Page(path: path, text: text)
        }
    }

    func exists(_ path: String) -> Bool {
        FileManager.default.fileExists(atPath: root.appendingPathComponent(path).path)
    }

    func text(of path: String) -> String? {
        try? String(contentsOf: root.appendingPathComponent(path), encoding: .utf8)
    }

    private func isDirectory(_ path: String) -> Bool {
        var isDirectory: ObjCBool = false
        return FileManager.default.fileExists(atPath: root.appendingPathComponent(path).path, isDirectory: &isDirectory)
            && isDirectory.boolValue
    }

    /// The top-level names that git tracks, or the directory's contents if git is unavailable.
    func topLevel() throws -> [String] {
        let tracked = trackedPaths().map { Set($0.map { String($0.prefix { $0 != "/" }) }) }
        return try tracked?.sorted() ?? FileManager.default.contentsOfDirectory(atPath: root.path).sorted()
    }

    private func trackedPaths() -> [Substring]? {
        let git = Process()
        git.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        git.arguments = ["git", "-C", root.path, "ls-files"]
        let output = Pipe()
        git.standardOutput = output
        git.standardError = FileHandle.nullDevice
        guard (try? git.run()) != nil else { return nil }
        let text = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        git.waitUntilExit()
        return git.terminationStatus == 0 && !text.isEmpty ? text.split(separator: "\n") : nil
    }
}
