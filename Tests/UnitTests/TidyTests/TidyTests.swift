import Testing

/// The rules hold for the whole repository.
@Suite struct TidyTests {
    /// Read once for all rules.
    private static let files = Result {
        ["Sources": try Repository.this.files(in: "Sources"), "Tests": try Repository.this.files(in: "Tests")]
    }
    private static let declarations = Result { try files.get().mapValues { $0.map(Declarations.init) } }

    private func files(in folder: String) throws -> [SourceFile] { try TidyTests.files.get()[folder] ?? [] }

    private func check(_ folders: [String], _ rule: (SourceFile) -> [Finding]) throws {
        for folder in folders {
            let files = try files(in: folder)
            #expect(files.count > 10, "no sources in \(folder)")
            for finding in files.flatMap(rule) { Issue.record("\(finding)") }
        }
    }

    @Test func importsFollowTheLayering() throws { try check(["Sources"], Rules.allowedImports) }
    @Test func pureCodeUsesNoClockRandomnessOrThreads() throws { try check(["Sources"], Rules.purity) }
    @Test func gatewayIsProtocolNeutral() throws { try check(["Sources"], Rules.protocolNeutrality) }
    @Test func managementSeesOnlyViewsOfShards() throws { try check(["Sources"], Rules.shardViews) }
    @Test func sourcesHaveNoForcedTriesOrCasts() throws { try check(["Sources"], Rules.force) }
    @Test func testHooksAreConditional() throws { try check(["Sources"], Rules.testHooks) }
    @Test func onlyTheRulesKnowOldLevels() throws { try check(["Sources"], Rules.oldRules) }
    @Test func linesFitIn120Columns() throws { try check(["Sources", "Tests"], Rules.width) }
    @Test func filesHaveNoToDoComments() throws { try check(["Sources", "Tests"], Rules.toDoComments) }

    @Test func documentationLinksAreValid() throws {
        let pages = try Repository.this.pages()
        #expect(pages.flatMap(\.links).count > 100, "no links were found")
        let declaredSymbols = try TidyTests.declarations.get()["Sources"]?.flatMap(\.symbols) ?? []
        let symbols = Set(declaredSymbols + Arrows.layers.keys)
        let targets = LinkTargets(pages: pages, symbols: symbols, exists: Repository.this.exists)
        for page in try pages + files(in: "Sources").map(Page.init(commentsOf:)) {
            for finding in Rules.links(page, to: targets) { Issue.record("\(finding)") }
        }
    }

    @Test func sourcesFolderContainsOnlyLayers() throws {
        let folders = try Repository.this.folders(in: "Sources")
        #expect(Set(folders.map(Layer.init(path:))) == Set(Layer.allCases))
    }

    /// C targets are documented in their headers instead.
    @Test func everyModuleHasADocCPage() throws {
        let shims: Set = ["CCrypto", "CHeap", "CLDAP", "CLZ4", "CPCRE2", "CPlatform", "CRelease", "CResolver"]
        for (target, folder) in try Repository.this.targets(in: "Sources") where !shims.contains(target) {
            let path = "\(folder)/\(target).docc/\(target).md"
            guard let page = Repository.this.text(of: path) else {
                Issue.record("\(path) is missing")
                continue
            }
            #expect(page.hasPrefix("# ``\(target)``\n"), "\(path) does not open with the module's name")
            #expect(page.contains("## "), "\(path) says too little")
        }
    }

    @Test func repositoryRootHasOnlyKnownEntries() throws {
        let allowedNames: Set = [
            "Package.swift", "Package.resolved", "README.md", "Sources", "Tests", "Cluster", "Chaos", "docs",
        ]
        for name in try Repository.this.topLevel() where !allowedNames.contains(name) && !name.hasPrefix(".") {
            Issue.record("\(name) has no place at the top of the repository")
        }
    }
}
