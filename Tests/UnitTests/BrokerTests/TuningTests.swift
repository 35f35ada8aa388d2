import AMQP
import Gateway
import Primitives
import Testing

@Suite struct TuningTests {
    private func open(_ configuration: BrokerConfiguration, channelMax: UInt16, frameMax: UInt32) -> String? {
        let cluster = TestCluster(configuration: configuration)
        let client = TestClient(cluster)
        client.sendBytes(ProtocolHeader.octets)
        client.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: [:], response: Bytes("\0guest\0guest"))), channel: 0)
        client.send(.connectionTuneOk(ConnectionTuneOk(channelMax: channelMax, frameMax: frameMax)), channel: 0)
        client.send(.connectionOpen(ConnectionOpen()), channel: 0)
        client.send(.channelOpen(ChannelOpen()))
        return client.read().last
    }

    @Test func unlimitedTuningIsAcceptedOnlyIfTheNodeHasNoLimit() {
        var configuration = BrokerConfiguration()
        configuration.channelMax = 65_535
        #expect(open(configuration, channelMax: 0, frameMax: 8_192) == "channel.open-ok")
        #expect(open(configuration, channelMax: 0, frameMax: 0)?.contains("frame_max=0 is above") == true)
        configuration.frameMax = 1 << 30
        #expect(open(configuration, channelMax: 0, frameMax: 0) == "channel.open-ok")
        configuration.channelMax = 2_047
        #expect(open(configuration, channelMax: 0, frameMax: 0)?.contains("channel_max=0 is above") == true)
    }
}
