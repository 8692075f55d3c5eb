// The worker simulates sending each reminder by logging it.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/hibiken/asynq"

	"honeydue.example/app/internal/push"
	"honeydue.example/app/internal/queue"
)

func send(ctx context.Context, _ *asynq.Task) error {
	id, _ := asynq.GetTaskID(ctx)
	_, err := fmt.Println("sent", id)
	return err
}

// Like the real worker, this one ignores PORT. HEALTH_ADDRESS is for running it outside a container.
func serveHealth() {
	http.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	log.Fatal(http.ListenAndServe(cmp.Or(os.Getenv("HEALTH_ADDRESS"), ":6060"), nil))
}

func main() {
	push.RequireKey()
	go serveHealth()
	server := asynq.NewServer(queue.Redis(), asynq.Config{})
	if err := server.Run(asynq.HandlerFunc(send)); err != nil {
		log.Fatal(err)
	}
}
