# See check.py.
require "bunny"

$stdout.sync = true
ROLE = ARGV[0]
addresses = ENV["AMQP_URLS"].split(",").map { |url| url[/[\d.]+:\d+/] }
recovering = false
begin
  connection = Bunny.new(addresses: addresses, heartbeat: 4, network_recovery_interval: 0.2, continuation_timeout: 3000,
                         log_level: :fatal, log_file: $stderr).start
  connection.before_recovery_attempt_starts { recovering = true }
  connection.after_recovery_completed { recovering = false }
  channel = connection.create_channel
  if ROLE.end_with?("acknowledges")
    channel.prefetch(20)
    channel.queue("orders", durable: true, arguments: { "x-queue-type" => "quorum", "x-delivery-limit" => -1 })
           .subscribe(manual_ack: true) do |info, _, body|
      puts body
      channel.ack(info.delivery_tag) if ROLE == "acknowledges"
    end
  else
    channel.confirm_select
  end
rescue StandardError => error
  # Bunny does not repeat a request that a fault has interrupted.
  warn error.inspect
  connection&.close rescue nil
  retry
end
sleep if ROLE.end_with?("acknowledges")

finish = Time.now + 15
number = 0
while Time.now < finish
  begin
    sleep 0.05 while recovering
    channel.default_exchange.publish("order #{number}", routing_key: "orders", persistent: true)
    ROLE == "ignores_confirms" or channel.wait_for_confirms or raise "order #{number} was not confirmed"
  rescue StandardError => error
    warn error.inspect
    sleep 0.1
    retry if ROLE == "resends"
  end
  number += 1
  sleep 0.05
end
puts number
