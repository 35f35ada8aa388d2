import Foundation

/// The seeds with which every version of the machine is compared with the model.
enum ModelSeeds {
    /// `Tests/run --long` sets the variable. Both ranges have seeds without rules, which are those below 10.
    static var selected: Range<UInt64> {
        ProcessInfo.processInfo.environment["LONG_TESTS"] == "1" ? 0..<40 : 7..<17
    }
}
