package import Primitives

/// One round of a storm: one or two simultaneous faults and their effect. Times count from the start of the storm.
package struct StormRoundRecord: Sendable {
    let faults: String
    /// The faults in a few words, for a chart.
    var label: String
    let began: Interval
    let ended: Interval
    /// The longest time for which a queue got no confirm.
    let outage: Interval
    var outageBegan: Interval

    package init(faults: String, began: Interval, ended: Interval, outage: Interval) {
        self.faults = faults
        label = faults
        self.began = began
        self.ended = ended
        self.outage = outage
        outageBegan = began
    }
}
