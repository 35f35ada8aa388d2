// See check.py. With trusts_recovery, the publisher relies on automatic recovery, and waits for its confirms late.

import com.rabbitmq.client.*;
import java.io.IOException;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicBoolean;

class OnJava {
    final String name, bug;
    int sent, requests, subscriptions;

    OnJava(String name) {
        this.name = name;
        bug = name.split(" ")[0];
    }

    public static void main(String[] names) {
        for (String name : names) new Thread(new FutureTask<>(new OnJava(name)::run)).start();
    }

    boolean is(String... bugs) { return List.of(bugs).contains(bug); }

    Void run() throws InterruptedException {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setRequestedHeartbeat(is("no_heartbeat") ? 0 : 10);
        factory.setAutomaticRecoveryEnabled(name.equals("trusts_recovery publisher"));
        factory.setNetworkRecoveryInterval(100);
        String urls = System.getenv(is("single_address") ? "AMQP_URL" : "AMQP_URLS");
        Address[] addresses = Address.parseAddresses(urls.replaceAll("amqp://[^@]*@|/", ""));
        Map<String, Object> arguments = switch (bug) {
            case "discarded", "endless_redelivery" -> Map.of();
            case "parked" -> Map.of("x-delivery-limit", 5);
            case "dropped" -> Map.of("x-delivery-limit", 5, "x-delivery-limit-action", "drop");
            default -> Map.of(
                "x-delivery-limit", 5, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", bug + ".failed");
        };
        for (;; Thread.sleep(is("no_reconnection") ? Long.MAX_VALUE : 100)) {
            Connection connection = null;
            try {
                connection = factory.newConnection(addresses, name);
                Channel channel = connection.createChannel();
                channel.queueDeclare(bug + ".failed", true, false, false, null);
                channel.queueDeclare(bug, true, false, is("deleted"), arguments);
                channel.queueBind(bug, "amq.direct", bug);
                if (name.endsWith("publisher")) publish(channel);
                else work(channel);
            } catch (IOException | TimeoutException | ShutdownSignalException error) {
                System.err.println(name + ": " + error);
            } finally {
                if (connection != null) connection.abort(500);
            }
        }
    }

    void publish(Channel channel) throws IOException, InterruptedException, TimeoutException {
        var returned = new AtomicBoolean();
        var replies = new LinkedBlockingQueue<Delivery>();
        channel.addReturnListener(message -> returned.set(true));
        if (!is("no_confirms")) channel.confirmSelect();
        String replyTo = is("calls", "no_reply") ? channel.queueDeclare().getQueue() : null;
        if (replyTo != null) channel.basicConsume(replyTo, true, (tag, reply) -> replies.add(reply), tag -> {});
        var properties = new AMQP.BasicProperties.Builder().replyTo(replyTo).build();
        for (int number;; sent = number + 1, Thread.sleep(100)) {
            number = is("not_resent") ? sent++ : sent;
            channel.basicPublish("amq.direct", bug, !is("unroutable"), properties, ("" + number).getBytes());
            if (is("trusts_recovery")) Thread.sleep(1000);
            if (!is("no_confirms") && !channel.waitForConfirms(5000) || returned.get()) return;
            if (replyTo != null) {
                if ((is("no_reply") ? replies.take() : replies.poll(5, TimeUnit.SECONDS)) == null) return;
                System.out.println(bug + " " + number);
            }
            if (number == 10 && is("jobs", "unroutable")) channel.queueUnbind(bug, "amq.direct", bug);
        }
    }

    void work(Channel channel) throws IOException, InterruptedException {
        var deliveries = new LinkedBlockingQueue<Delivery>();
        boolean autoAck = is("automatic_acknowledgement");
        if (!is("no_prefetch")) channel.basicQos(20);
        if (subscriptions++ == 0 || !is("no_resubscription")) {
            for (String queue : List.of(bug, bug + ".failed")) {
                channel.basicConsume(queue, autoAck, (tag, it) -> deliveries.add(it), tag -> {});
            }
        }
        while (channel.isOpen()) {
            Delivery delivery = deliveries.poll(100, TimeUnit.MILLISECONDS);
            if (delivery == null) continue;
            Envelope envelope = delivery.getEnvelope();
            String replyTo = delivery.getProperties().getReplyTo();
            int number = Integer.parseInt(new String(delivery.getBody()));
            Thread.sleep(is("long_job") && number == 0 && !envelope.isRedeliver() ? 25_000 : is("deleted") ? 200 : 10);
            if (autoAck || is("never_acknowledged") || is("stalled") && number >= 7) continue;
            if (number % 50 == 7 && envelope.getRoutingKey().equals(bug) && replyTo == null) {
                if (is("repeated")) return;
                channel.basicReject(envelope.getDeliveryTag(), !is("discarded"));
                continue;
            }
            if (replyTo == null) System.out.println(bug + " " + number);
            else if (++requests != 4) channel.basicPublish("", replyTo, null, delivery.getBody());
            channel.basicAck(envelope.getDeliveryTag(), false);
            if (is("client_error") && number == 3) channel.basicAck(envelope.getDeliveryTag(), false);
        }
    }
}
