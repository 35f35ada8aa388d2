#if TEST_HOOKS
    /// Selects a deliberate bug, so that the simulator can prove that its checks detect it.
    ///
    /// A type with such a bug stores one of these as `planted` and guards the faulty code with `planted(.someBug)`. The
    /// packaged server is compiled without `TEST_HOOKS`. There the call is the constant `false` and nothing can set a
    /// bug, so a reader of a safety rule can ignore every `planted` term.
    @usableFromInline
    package struct BugSwitch: Sendable {
        /// The active bug. Only the simulator sets it.
        @usableFromInline package var activeBug: PlantedBug?
        /// Lets a bug behave differently on each node.
        @usableFromInline package var salt: UInt8 = 0

        @inlinable package init() {}

        @inlinable @inline(__always) package func callAsFunction(_ bug: PlantedBug) -> Bool { activeBug == bug }
    }
#else
    /// The packaged server's form of the switch for planted bugs: it has no state and always answers `false`.
    @usableFromInline
    package struct BugSwitch: Sendable {
        @inlinable package init() {}

        @inlinable @inline(__always) package func callAsFunction(_ bug: PlantedBug) -> Bool { false }
    }
#endif
