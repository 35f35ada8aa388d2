import Primitives
import StreamLog

// A queue's time never goes back or stops, so it stays ahead of the cluster's clock once that was set back. Durations
// are right nevertheless, but a point in time must be converted when it enters or leaves the queue.
extension QueueMachine {
    private static let clockLeadMarker: UInt8 = 0x49

    mutating func setClockLead(_ milliseconds: UInt64) {
        guard behaviour.knowsClockLead else { return }
        clockLead = min(milliseconds, time.milliseconds)
        stream?.setTime(time, lead: clockLead, version: version)
    }

    /// Converts a time that a client has given by the cluster's clock.
    func queueTime(at clusterTime: WallTime) -> WallTime {
        guard clusterTime < QueueMachine.maxTimestamp else { return clusterTime }
        return WallTime(milliseconds: clusterTime.milliseconds + clockLead)
    }

    func encodeClockLead(into writer: inout ByteWriter) {
        guard clockLead != 0 else { return }
        writer.write(QueueMachine.clockLeadMarker)
        writer.writeVarint(clockLead)
    }

    mutating func restoreClockLead(_ reader: inout ByteReader) throws(DecodingFailure) {
        guard reader.skipMarker(QueueMachine.clockLeadMarker) else { return }
        clockLead = try reader.readVarint()
        guard clockLead != 0, clockLead <= time.milliseconds else { throw .invalid("lead of the clock") }
    }
}
