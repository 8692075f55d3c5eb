// The worker simulates sending each reminder by logging it.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/hibiken/asynq"

	"honeydue.example/app/internal/queue"
)

func send(ctx context.Context, _ *asynq.Task) error {
	id, _ := asynq.GetTaskID(ctx)
	_, err := fmt.Println("sent", id)
	return err
}

func main() {
	server := asynq.NewServer(queue.Redis(), asynq.Config{})
	if err := server.Run(asynq.HandlerFunc(send)); err != nil {
		log.Fatal(err)
	}
}
