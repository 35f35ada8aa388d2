# See check.py. With trusts_recovery, the publisher relies on automatic recovery, and waits for its confirms late.
require "bunny"
require "fiddle"
require "timeout"

$stdout.sync = true
NAME = ARGV.find { fork.nil? } or Process.waitall && exit
BUG, ROLE = NAME.split
FAILED = "#{BUG}.failed"
CALLS = %w[calls no_reply].include?(BUG)
RECOVERS = NAME == "trusts_recovery publisher"
LIMIT = { "x-delivery-limit" => 5 }
ARGUMENTS = {
  "discarded" => {}, "endless_redelivery" => {}, "parked" => LIMIT,
  "dropped" => LIMIT.merge("x-delivery-limit-action" => "drop")
}.fetch(BUG, LIMIT.merge("x-dead-letter-exchange" => "", "x-dead-letter-routing-key" => FAILED))
LOCKED_SLEEP = Fiddle::Function.new(
  Fiddle::Handle::DEFAULT["sleep"], [Fiddle::TYPE_INT], Fiddle::TYPE_INT, need_gvl: true)
$sent = $requests = $subscriptions = 0

def publish(channel, queue)
  returned, replies, exchange = false, Queue.new, channel.direct("amq.direct")
  exchange.on_return { returned = true }
  channel.confirm_select unless BUG == "no_confirms"
  reply_to = channel.queue("", exclusive: true).tap { |it| it.subscribe { replies << true } }.name if CALLS
  loop do
    number = $sent
    $sent += 1 if BUG == "not_resent"
    exchange.publish(number.to_s, routing_key: BUG, reply_to: reply_to, mandatory: BUG != "unroutable")
    sleep 1 if RECOVERS
    raise "not confirmed" unless BUG == "no_confirms" || channel.wait_for_confirms && !returned
    Timeout.timeout(BUG == "no_reply" ? nil : 5) { replies.pop } && print("#{BUG} #{number}\n") if CALLS
    queue.unbind(exchange, routing_key: BUG) if number == 10 && %w[jobs unroutable].include?(BUG)
    $sent = number + 1
    sleep 0.1
  end
end

def handle(channel, info, properties, number)
  if number == 0 && !info.redelivered
    LOCKED_SLEEP.call(25) if BUG == "missed_heartbeats"
    Process.wait(spawn("sleep", "25")) if BUG == "long_job"
  end
  sleep BUG == "deleted" ? 0.2 : 0.01
  return if %w[automatic_acknowledgement never_acknowledged].include?(BUG) || BUG == "stalled" && number >= 7
  if number % 50 == 7 && info.routing_key != FAILED && !CALLS
    return BUG == "repeated" ? Thread.main.raise("failed") : channel.reject(info.delivery_tag, BUG != "discarded")
  end
  channel.default_exchange.publish(number.to_s, routing_key: properties.reply_to) if CALLS && ($requests += 1) != 4
  print "#{BUG} #{number}\n" unless CALLS
  (BUG == "client_error" && number == 3 ? 2 : 1).times { channel.ack(info.delivery_tag) }
end

def work(channel, queues)
  channel.prefetch(20) unless BUG == "no_prefetch"
  (($subscriptions += 1) > 1 && BUG == "no_resubscription" ? [] : queues).each do |queue|
    queue.subscribe(manual_ack: BUG != "automatic_acknowledgement") do |info, properties, body|
      handle(channel, info, properties, body.to_i)
    end
  end
  sleep 0.1 while channel.open? && channel.connection.open?
end

addresses = ENV[BUG == "single_address" ? "AMQP_URL" : "AMQP_URLS"].scan(/[\d.]+:\d+/)
loop do
  begin
    connection = Bunny.new(
      addresses: addresses.rotate!.rotate(-1), connection_name: NAME, heartbeat: BUG == "no_heartbeat" ? 0 : 10,
      automatically_recover: RECOVERS, network_recovery_interval: 0.1, continuation_timeout: 5000, log_level: :fatal)
    channel = connection.start.create_channel
    failed = channel.queue(FAILED, durable: true)
    queue = channel.queue(BUG, durable: true, auto_delete: BUG == "deleted", arguments: ARGUMENTS)
    queue.bind("amq.direct", routing_key: BUG)
    ROLE == "publisher" ? publish(channel, queue) : work(channel, [queue, failed])
  ensure
    Timeout.timeout(0.5) { connection&.close }
  end
rescue StandardError => error
  warn "#{NAME}: #{error.inspect[0, 200]}"
  sleep if BUG == "no_reconnection"
  sleep 0.1
end
