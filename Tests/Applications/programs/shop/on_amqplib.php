<?php
// See check.py.

require_once 'PhpAmqpLib/autoload.php';

use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Message\AMQPMessage;

$role = $argv[1];
$hosts = array_map(fn ($url) => parse_url($url) + ['password' => 'guest'], explode(',', getenv('AMQP_URLS')));
$end = microtime(true) + 15;
$number = 0;
while (microtime(true) < $end || str_ends_with($role, 'acknowledges')) {
    try {
        $channel = AMQPStreamConnection::create_connection($hosts, ['heartbeat' => 2, 'read_write_timeout' => 5])
            ->channel();
        if (str_ends_with($role, 'acknowledges')) {
            $channel->basic_qos(0, 20, false);
            $channel->basic_consume('orders', callback: function (AMQPMessage $message) use ($role) {
                echo $message->getBody(), "\n";
                if ($role === 'acknowledges') {
                    $message->ack();
                }
            });
            $channel->consume();
        }
        $channel->confirm_select();
        $channel->set_nack_handler(fn () => throw new RuntimeException('refused'));
        do {
            $body = "order $number";
            $number += $role === 'resends' ? 0 : 1;
            $channel->basic_publish(new AMQPMessage($body, ['delivery_mode' => 2]), '', 'orders');
            if ($role !== 'ignores_confirms') {
                $channel->wait_for_pending_acks(5);
            }
            $number += $role === 'resends' ? 1 : 0;
            usleep(50000);
        } while (microtime(true) < $end);
    } catch (Exception $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
        $end = max($end, microtime(true) + 1);
        usleep(100000);
    }
}
echo "$number\n";
