/// The smallest number of members that is more than half of `count`. Any two sets of that size overlap.
@inlinable
package func majority(of count: Int) -> Int { count / 2 + 1 }
