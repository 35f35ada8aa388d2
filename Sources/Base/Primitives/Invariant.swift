#if TEST_HOOKS
    /// Whether `invariant` evaluates its condition. An executable turns this off before it starts a thread. Tests and
    /// the simulator share their optimized modules with the server, so `assert` would be off in them.
    @usableFromInline package nonisolated(unsafe) var checksInvariants = true
#endif

/// Asserts what the calling code relies on. Never use it for input from a client, a peer or a disk.
@inlinable @inline(__always)
package func invariant(
    _ condition: @autoclosure () -> Bool, _ rule: StaticString, file: StaticString = #fileID, line: UInt = #line
) {
    #if TEST_HOOKS
        if _slowPath(checksInvariants), !condition() { invariantFailed(rule, file: file, line: line) }
    #endif
}

@usableFromInline @inline(never)
func invariantFailed(_ rule: StaticString, file: StaticString, line: UInt) -> Never {
    fatalError("invariant violated: \(rule)", file: file, line: line)
}
