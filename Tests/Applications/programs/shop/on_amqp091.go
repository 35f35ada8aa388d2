// See check.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

var (
	role   = os.Args[1]
	end    = time.Now().Add(15 * time.Second)
	number = 0
)

func consume(channel *amqp.Channel) error {
	if err := channel.Qos(20, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.Consume("orders", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	for delivery := range deliveries {
		fmt.Println(string(delivery.Body))
		if role == "acknowledges" {
			delivery.Ack(false)
		}
	}
	return errors.New("the deliveries have ended")
}

func publish(channel *amqp.Channel) error {
	if err := channel.Confirm(false); err != nil {
		return err
	}
	for {
		message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(fmt.Sprint("order ", number))}
		confirm, err := channel.PublishWithDeferredConfirmWithContext(context.Background(), "", "orders", true, false, message)
		if err != nil {
			return err
		}
		if role != "ignores_confirms" && !confirm.Wait() {
			if role != "resends" {
				number++
			}
			return errors.New("an order was not confirmed")
		}
		number++
		time.Sleep(50 * time.Millisecond)
		if time.Now().After(end) {
			return nil
		}
	}
}

func serve(url string) error {
	connection, err := amqp.DialConfig(url, amqp.Config{Heartbeat: 2 * time.Second})
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if strings.HasSuffix(role, "acknowledges") {
		return consume(channel)
	}
	return publish(channel)
}

func main() {
	urls := strings.Split(os.Getenv("AMQP_URLS"), ",")
	for attempt := 0; ; attempt++ {
		err := serve(urls[attempt%len(urls)])
		if err == nil {
			break
		}
		log.Print(err)
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Println(number)
}
