// See check.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

type variant struct {
	name, bug                     string
	sent, requests, subscriptions int
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func choose[T any](condition bool, yes, no T) T {
	if condition {
		return yes
	}
	return no
}

func receive[T any](values <-chan T, timeout time.Duration) T {
	select {
	case value := <-values:
		return value
	case <-time.After(timeout):
		panic("timeout")
	}
}

func (v *variant) publish(channel *amqp.Channel) {
	returns := channel.NotifyReturn(make(chan amqp.Return, 1))
	confirms := channel.NotifyPublish(make(chan amqp.Confirmation, 1))
	if v.bug != "no_confirms" {
		check(channel.Confirm(false))
	}
	var replyTo string
	var replies <-chan amqp.Delivery
	if v.bug == "calls" || v.bug == "no_reply" {
		replyTo = must(channel.QueueDeclare("", false, false, true, false, nil)).Name
		replies = must(channel.Consume(replyTo, "", true, false, false, false, nil))
	}
	for ; ; time.Sleep(100 * time.Millisecond) {
		number := v.sent
		v.sent += choose(v.bug == "not_resent", 1, 0)
		message := amqp.Publishing{Body: []byte(fmt.Sprint(number)), ReplyTo: replyTo}
		check(channel.PublishWithContext(context.Background(), "amq.direct", v.bug, v.bug != "unroutable", false, message))
		if v.bug != "no_confirms" && !receive(confirms, 5*time.Second).Ack || len(returns) > 0 {
			return
		}
		if replyTo != "" {
			reply := receive(replies, choose(v.bug == "no_reply", time.Hour, 5*time.Second))
			fmt.Println(v.bug, must(strconv.Atoi(string(reply.Body))))
		}
		if number == 10 && (v.bug == "jobs" || v.bug == "unroutable") {
			check(channel.QueueUnbind(v.bug, v.bug, "amq.direct", nil))
		}
		v.sent = number + 1
	}
}

func (v *variant) work(channel *amqp.Channel) {
	closed := channel.NotifyClose(make(chan *amqp.Error, 1))
	autoAck := v.bug == "automatic_acknowledgement"
	check(channel.Qos(choose(v.bug == "no_prefetch", 0, 20), 0, false))
	var jobs, failed <-chan amqp.Delivery
	if v.subscriptions++; v.subscriptions == 1 || v.bug != "no_resubscription" {
		jobs = must(channel.Consume(v.bug, "", autoAck, false, false, false, nil))
		failed = must(channel.Consume(v.bug+".failed", "", autoAck, false, false, false, nil))
	}
	for {
		var job amqp.Delivery
		select {
		case job = <-jobs:
		case job = <-failed:
		case <-closed:
		}
		if job.Body == nil {
			return
		}
		number := must(strconv.Atoi(string(job.Body)))
		isLong := v.bug == "long_job" && number == 0 && !job.Redelivered
		time.Sleep(time.Duration(choose(isLong, 25_000, choose(v.bug == "deleted", 200, 10))) * time.Millisecond)
		if autoAck || v.bug == "never_acknowledged" || v.bug == "stalled" && number >= 7 {
			continue
		}
		if number%50 == 7 && job.RoutingKey == v.bug && job.ReplyTo == "" {
			if v.bug == "repeated" {
				return
			}
			check(job.Reject(v.bug != "discarded"))
			continue
		}
		if v.requests++; job.ReplyTo == "" {
			fmt.Println(v.bug, number)
		} else if v.requests != 4 {
			reply := amqp.Publishing{Body: job.Body}
			check(channel.PublishWithContext(context.Background(), "", job.ReplyTo, false, false, reply))
		}
		check(job.Ack(false))
		if v.bug == "client_error" && number == 3 {
			check(job.Ack(false))
		}
	}
}

func (v *variant) connect(url string) {
	defer func() { log.Println(v.name, recover()) }()
	connection := must(amqp.DialConfig(url, amqp.Config{
		Heartbeat: choose(v.bug == "no_heartbeat", 0, 10*time.Second), Properties: amqp.Table{"connection_name": v.name}}))
	defer connection.Close()
	channel := must(connection.Channel())
	arguments, isListed := map[string]amqp.Table{
		"discarded": nil, "endless_redelivery": nil, "parked": {"x-delivery-limit": 5},
		"dropped": {"x-delivery-limit": 5, "x-delivery-limit-action": "drop"},
	}[v.bug]
	if !isListed {
		arguments = amqp.Table{
			"x-delivery-limit": 5, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": v.bug + ".failed"}
	}
	must(channel.QueueDeclare(v.bug+".failed", true, false, false, false, nil))
	must(channel.QueueDeclare(v.bug, true, v.bug == "deleted", false, false, arguments))
	check(channel.QueueBind(v.bug, v.bug, "amq.direct", false, nil))
	choose(strings.HasSuffix(v.name, "publisher"), v.publish, v.work)(channel)
}

func main() {
	for _, name := range os.Args[1:] {
		v := &variant{name: name, bug: strings.Fields(name)[0]}
		urls := strings.Split(os.Getenv(choose(v.bug == "single_address", "AMQP_URL", "AMQP_URLS")), ",")
		go func() {
			for attempt := 0; ; attempt++ {
				v.connect(urls[attempt%len(urls)])
				time.Sleep(choose(v.bug == "no_reconnection", time.Hour, 100*time.Millisecond))
			}
		}()
	}
	select {}
}
