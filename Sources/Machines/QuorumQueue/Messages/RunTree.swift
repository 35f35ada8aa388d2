import Primitives

/// A B+ tree of runs of consecutive messages, in delivery order. A run is inserted anywhere in logarithmic time, and
/// removed only from the front.
///
/// Every node is stored in reverse, with the front of the queue last, so that removing it moves nothing.
struct RunTree: Sendable {
    /// A leaf's runs of consecutive messages, or an inner node's separator keys: `runs[i]` is the lower bound of
    /// `children[i]`. The last child holds the front of the queue and needs no bound.
    private var runs: [MessageRun] = []
    /// The subtrees of an inner node, none of them empty. A leaf has none.
    private var children: [RunTree] = []

    /// A tree node is split when it has more elements than this.
    private static let nodeLimit = 64

    init() {}

    private init(runs: [MessageRun], children: [RunTree] = []) {
        self.runs = runs
        self.children = children
    }

    private var isEmpty: Bool { runs.isEmpty && children.isEmpty }

    var first: MessageRun? { children.isEmpty ? runs.last : children[children.count - 1].first }

    /// Inserts a run of consecutive messages that overlaps no other, merging it with adjacent runs in the same leaf.
    /// - Returns: by how much the number of stored runs changed.
    mutating func insert(_ run: MessageRun) -> Int {
        let change = insertBelow(run)
        if runs.count > RunTree.nodeLimit {
            let (bound, later) = split()
            self = RunTree(runs: [bound], children: [later, self])
        }
        return change
    }

    private mutating func insertBelow(_ run: MessageRun) -> Int {
        let found = runs.partitioningIndex { !run.precedes($0) }
        guard !children.isEmpty else { return insertInLeaf(run, at: found) }
        let change = children[found].insertBelow(run)
        if children[found].runs.count > RunTree.nodeLimit {
            let (bound, later) = children[found].split()
            runs.insert(bound, at: found)
            children.insert(later, at: found)
        }
        return change
    }

    /// Inserts messages into a leaf at `index`, merging them with either neighbour if they are consecutive.
    private mutating func insertInLeaf(_ run: MessageRun, at index: Int) -> Int {
        if index < runs.count && runs[index].isContinued(by: run) {
            runs[index].count += run.count
            guard index > 0 && runs[index].isContinued(by: runs[index - 1]) else { return 0 }
            runs[index].count += runs[index - 1].count
            runs.remove(at: index - 1)
            return -1
        }
        if index > 0 && run.isContinued(by: runs[index - 1]) {
            runs[index - 1].first = run.first
            runs[index - 1].count += run.count
            return 0
        }
        runs.insert(run, at: index)
        return 1
    }

    /// Splits a tree node. Returns a new node with the half that is delivered later, and that node's lower bound.
    private mutating func split() -> (bound: MessageRun, later: RunTree) {
        let half = runs.count / 2
        let bound = runs[half - 1]
        let later =
            children.isEmpty
            ? RunTree(runs: Array(runs[..<half]))
            : RunTree(runs: Array(runs[..<(half - 1)]), children: Array(children[..<half]))
        runs = Array(runs[half...])
        if !children.isEmpty { children = Array(children[half...]) }
        return (bound, later)
    }

    /// Removes the run of consecutive messages that is delivered first.
    mutating func popFirst() -> MessageRun? {
        let run = popFirstBelow()
        while children.count == 1 { self = children[0] }
        return run
    }

    private mutating func popFirstBelow() -> MessageRun? {
        guard !children.isEmpty else { return runs.popLast() }
        let front = children.count - 1
        let run = children[front].popFirstBelow()
        if children[front].isEmpty {
            children.removeLast()
            _ = runs.popLast()
        }
        return run
    }

    func forEach(_ visit: (MessageRun) -> Void) {
        if children.isEmpty {
            for run in runs.reversed() { visit(run) }
        } else {
            for child in children.reversed() { child.forEach(visit) }
        }
    }
}
