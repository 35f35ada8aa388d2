import Foundation

/// Markdown: a page, or the documentation comments of a Swift file.
struct Page {
    enum Link: Equatable {
        /// `[text](target)`
        case file(String)
        /// `<doc:target>`
        case article(String)
        /// A name in double backticks.
        case symbol(String)
    }

    var path: String
    private(set) var links: [(line: Int, link: Link)] = []
    /// The anchors of the page's headings.
    private(set) var anchors: Set<String> = []

    /// The target whose folder contains the page.
    var module: String? { path.hasPrefix("Sources/") ? String(path.split(separator: "/")[2]) : nil }
    var isComments: Bool { path.hasSuffix(".swift") }

    init(path: String, text: String) {
        self.path = path
        var (isFenced, isIndented, followsBlank) = (false, false, true)
        for (number, line) in text.components(separatedBy: "\n").enumerated() {
            isIndented = line.hasPrefix("    ") && (followsBlank || isIndented)
            followsBlank = line.isEmpty
            if line.drop(while: { $0 == " " }).hasPrefix("```") { isFenced.toggle() }
            guard !isFenced, !isIndented else { continue }
            if line.hasPrefix("#") { anchors.insert(Page.anchor(line.drop { $0 == "#" }.dropFirst())) }
            links += Page.links(in: line[...]).map { (number + 1, $0) }
        }
    }

    init(commentsOf file: SourceFile) {
        path = file.path
        for (number, line) in file.lines.enumerated() {
            let comment = line.drop { $0 == " " }
            if comment.hasPrefix("///") { links += Page.links(in: comment).map { (number + 1, $0) } }
        }
    }

    /// The anchor that GitHub generates for a heading. DocC's anchor differs only in case.
    static func anchor(_ heading: Substring) -> String {
        String(
            heading.lowercased().map { $0 == " " ? "-" : $0 }.filter { $0.isLetter || $0.isNumber || "-_".contains($0) }
        )
    }

    private static func links(in line: Substring) -> [Link] {
        var links: [Link] = []
        var rest = line
        while let index = rest.utf8.firstIndex(where: { $0 == 0x60 || $0 == 0x5d || $0 == 0x3c }) {  // ` ] <
            rest = rest[index...]
            if rest.hasPrefix("`") {
                let backtickCount = rest.prefix { $0 == "`" }.count
                rest = rest.dropFirst(backtickCount)
                guard let code = takeCode(from: &rest, closedBy: backtickCount), backtickCount == 2 else { continue }
                links.append(.symbol(String(code)))
            } else if rest.hasPrefix("](") || rest.hasPrefix("<doc:") {
                let target = rest.dropFirst(rest.hasPrefix("<") ? 1 : 2).prefix { !")> ".contains($0) }
                links.append(target.hasPrefix("doc:") ? .article(String(target.dropFirst(4))) : .file(String(target)))
                rest = rest[target.endIndex...]
            } else {
                rest = rest.dropFirst()
            }
        }
        return links
    }

    /// A code span ends at a run of as many backticks as opened it.
    private static func takeCode(from rest: inout Substring, closedBy backtickCount: Int) -> Substring? {
        var search = rest
        while let index = search.firstIndex(of: "`") {
            let run = search[index...].prefix { $0 == "`" }
            search = search[run.endIndex...]
            guard run.count == backtickCount else { continue }
            defer { rest = search }
            return rest[..<index]
        }
        return nil
    }
}

/// Everything that a link may point to.
struct LinkTargets {
    var pages: [Page]
    /// Module names, and symbol paths as `Declarations` writes them.
    var symbols: Set<String>
    /// Whether there is a file or folder, by its path from the repository's root.
    var exists: (String) -> Bool

    /// The reason why the link is broken, or nil if it is valid.
    func fault(of link: Page.Link, on page: Page) -> String? {
        switch link {
        case .file(let target):
            guard !target.contains(":") else { return nil }
            let name = target.prefix { $0 != "#" }
            let path = name.isEmpty ? page.path : LinkTargets.resolve(name, from: page.path)
            guard let path, exists(path) else { return "there is no file \(name)" }
            return fault(ofAnchorIn: target, on: pages.first { $0.path == path })
        case .article(let target):
            let name = target.prefix { $0 != "#" }
            let found =
                name.isEmpty ? page : pages.first { $0.module == page.module && $0.path.hasSuffix("/\(name).md") }
            return found == nil ? "this module has no page \(name)" : fault(ofAnchorIn: target, on: found)
        case .symbol(let target):
            // DocC disambiguates overloads with a suffix after a hyphen.
            let name = String(target.drop { $0 == "/" }.prefix { $0 != "-" })
            let modulePrefix = (page.module ?? "") + "/"
            if symbols.contains(name) || symbols.contains(modulePrefix + name) { return nil }
            // A doc comment may name a sibling member without its type.
            if page.isComments, symbols.contains(where: { $0.hasPrefix(modulePrefix) && $0.hasSuffix("/" + name) }) {
                return nil
            }
            let stem = "/" + name.prefix { $0 != "(" }
            let similar = symbols.filter { $0.prefix { $0 != "(" }.hasSuffix(stem) }.sorted().prefix(3)
            return "there is no \(name)" + (similar.isEmpty ? "" : ", but \(similar.joined(separator: ", "))")
        }
    }

    private func fault(ofAnchorIn target: String, on page: Page?) -> String? {
        let anchor = target.drop { $0 != "#" }.dropFirst()
        guard let page, !anchor.isEmpty, !page.anchors.contains(Page.anchor(anchor)) else { return nil }
        return "\(page.path) has no heading \(anchor)"
    }

    /// Returns nil for a path outside the repository.
    private static func resolve(_ relative: Substring, from path: String) -> String? {
        var parts = relative.hasPrefix("/") ? [] : Array(path.split(separator: "/").dropLast())
        for part in relative.split(separator: "/") where part != "." {
            if part != ".." { parts.append(part) } else if parts.popLast() == nil { return nil }
        }
        return parts.joined(separator: "/")
    }
}

extension Rules {
    static func links(_ page: Page, to targets: LinkTargets) -> [Finding] {
        page.links.compactMap { line, link in
            targets.fault(of: link, on: page).map { Finding(path: page.path, line: line, reason: $0) }
        }
    }
}
