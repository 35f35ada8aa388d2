// See check.py.

import com.rabbitmq.client.*;
import java.util.*;

class OnJava {
    public static void main(String[] arguments) throws Exception {
        String role = arguments[0];
        ConnectionFactory factory = new ConnectionFactory();
        factory.setNetworkRecoveryInterval(200);
        factory.setRequestedHeartbeat(2);
        String addresses = System.getenv("AMQP_URLS").replaceAll("amqp://[^@]*@|/", "");
        Connection connection = factory.newConnection(Address.parseAddresses(addresses));
        Channel channel = connection.createChannel();
        if (role.endsWith("acknowledges")) {
            channel.basicQos(20);
            channel.basicConsume("orders", false, (tag, delivery) -> {
                System.out.println(new String(delivery.getBody()));
                if (role.equals("acknowledges")) channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
            }, tag -> {});
            Thread.currentThread().join();
        }
        int number = 0;
        Channel publishing = null;
        for (long end = System.currentTimeMillis() + 15_000; System.currentTimeMillis() < end; Thread.sleep(50)) {
            boolean isSent = false;
            try {
                if (publishing == null) {
                    Channel opened = connection.createChannel();
                    opened.confirmSelect();
                    publishing = opened;
                }
                if (!publishing.isOpen()) throw new java.io.IOException("the channel is closed");
                publishing.basicPublish("", "orders", true, MessageProperties.PERSISTENT_BASIC, ("order " + number).getBytes());
                isSent = !role.equals("resends");
                if (!role.equals("ignores_confirms")) publishing.waitForConfirmsOrDie(5_000);
                isSent = true;
            } catch (Exception error) {
                System.err.println(error);
                publishing = null;
                end = Math.max(end, System.currentTimeMillis() + 1_000);
            }
            if (isSent) number++;
        }
        System.out.println(number);
        System.exit(0);
    }
}
