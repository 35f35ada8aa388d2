<?php
// See check.py. With ignores_returns, the publisher has a return listener, but calls wait_for_pending_acks().

require_once 'PhpAmqpLib/autoload.php';

use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Exception\{AMQPExceptionInterface, AMQPRuntimeException};
use PhpAmqpLib\Message\AMQPMessage;
use PhpAmqpLib\Wire\AMQPTable;

foreach (array_slice($argv, 1) as $name) {
    if ($name === end($argv) || pcntl_fork() === 0) break;
}
[$bug, $role] = explode(' ', $name);
$calls = in_array($bug, ['calls', 'no_reply']);
$sent = $requests = $subscriptions = 0;

function publish($channel)
{
    global $bug, $calls, $sent;
    $channel->set_nack_handler(fn () => throw new AMQPRuntimeException('refused'));
    $channel->set_return_listener(fn () => throw new AMQPRuntimeException('returned'));
    if ($bug !== 'no_confirms') $channel->confirm_select();
    $properties = $calls ? ['reply_to' => $channel->queue_declare(exclusive: true)[0]] : [];
    $print = fn ($reply) => print "$bug $reply->body\n";
    if ($calls) $channel->basic_consume($properties['reply_to'], no_ack: true, callback: $print);
    for (;; $sent = $number + 1, usleep(100_000)) {
        $number = $bug === 'not_resent' ? $sent++ : $sent;
        $channel->basic_publish(new AMQPMessage("$number", $properties), 'amq.direct', $bug, $bug !== 'unroutable');
        $bug === 'ignores_returns' ? $channel->wait_for_pending_acks(5) : $channel->wait_for_pending_acks_returns(5);
        if ($calls) $channel->wait(timeout: $bug === 'no_reply' ? 0 : 5);
        if ($number === 10 && in_array($bug, ['jobs', 'unroutable', 'ignores_returns'])) {
            $channel->queue_unbind($bug, 'amq.direct', $bug);
        }
    }
}

function handle($message)
{
    global $bug, $calls, $requests, $connection, $channel;
    $number = (int) $message->body;
    $isLong = $number === 0 && !$message->isRedelivered() && in_array($bug, ['long_job', 'missed_heartbeats']);
    for ($second = 0; $isLong && $second < 25; $second++, sleep(1)) {
        if ($bug !== 'missed_heartbeats') $connection->checkHeartBeat();
    }
    usleep($bug === 'deleted' ? 200_000 : 10_000);
    if (in_array($bug, ['automatic_acknowledgement', 'never_acknowledged'])) return;
    if ($bug === 'stalled' && $number >= 7) return;
    if ($number % 50 === 7 && $message->getRoutingKey() === $bug && !$calls) {
        return $bug === 'repeated' ? throw new AMQPRuntimeException('failed') : $message->reject($bug !== 'discarded');
    }
    if (!$calls) echo "$bug $number\n";
    elseif (++$requests !== 4) $channel->basic_publish(new AMQPMessage("$number"), '', $message->get('reply_to'));
    $message->ack();
    // $message->ack() would throw instead.
    if ($bug === 'client_error' && $number === 3) $channel->basic_ack($message->getDeliveryTag());
}

$urls = explode(',', getenv($bug === 'single_address' ? 'AMQP_URL' : 'AMQP_URLS'));
$hosts = array_map(fn ($url) => parse_url($url) + ['password' => 'guest'], $urls);
$options = ['heartbeat' => $bug === 'no_heartbeat' ? 0 : 10];
$limit = ['x-delivery-limit' => 5];
$arguments = new AMQPTable(match ($bug) {
    'discarded', 'endless_redelivery' => [],
    'parked' => $limit,
    'dropped' => $limit + ['x-delivery-limit-action' => 'drop'],
    default => $limit + ['x-dead-letter-exchange' => '', 'x-dead-letter-routing-key' => "$bug.failed"],
});
AMQPStreamConnection::$LIBRARY_PROPERTIES['connection_name'] = ['S', $name];
while (true) {
    try {
        $connection = AMQPStreamConnection::create_connection($hosts, $options);
        $channel = $connection->channel();
        $channel->queue_declare("$bug.failed", durable: true, auto_delete: false);
        $channel->queue_declare($bug, durable: true, auto_delete: $bug === 'deleted', arguments: $arguments);
        $channel->queue_bind($bug, 'amq.direct', $bug);
        if ($role === 'publisher') publish($channel);
        if ($bug !== 'no_prefetch') $channel->basic_qos(0, 20, false);
        foreach ($subscriptions++ && $bug === 'no_resubscription' ? [] : [$bug, "$bug.failed"] as $queue) {
            $channel->basic_consume($queue, no_ack: $bug === 'automatic_acknowledgement', callback: 'handle');
        }
        while (true) $channel->wait();
    } catch (AMQPExceptionInterface $error) {
        fwrite(STDERR, "$name: {$error->getMessage()}\n");
        try {
            $connection?->close();
        } catch (AMQPExceptionInterface) {
        }
        usleep($bug === 'no_reconnection' ? 1_000_000_000 : 100_000);
    }
}
