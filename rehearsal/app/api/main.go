// The API accepts reminders and queues them for the worker.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/hibiken/asynq"

	"honeydue.example/app/internal/push"
	"honeydue.example/app/internal/queue"
	"honeydue.example/app/internal/web"
)

func main() {
	tasks := asynq.NewClient(queue.Redis())
	if len(os.Args) > 1 {
		if err := run(os.Args[1:], tasks); err != nil {
			log.Fatal(err)
		}
		fmt.Println(os.Args[1], "is done")
		return
	}
	push.RequireKey()
	http.HandleFunc("GET /api/database", func(w http.ResponseWriter, _ *http.Request) {
		if err := connect(""); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	http.HandleFunc("GET /api/me", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Token rehearsal-token" {
			http.Error(w, "log in first", http.StatusUnauthorized)
			return
		}
		fmt.Fprintln(w, "the test account")
	})
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "honeyDue")
	})
	http.HandleFunc("GET /api/health/", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	// POST /api/reminders?in=90s responds with the task's ID.
	http.HandleFunc("POST /api/reminders", func(w http.ResponseWriter, r *http.Request) {
		delay, _ := time.ParseDuration(r.FormValue("in"))
		task, err := tasks.Enqueue(asynq.NewTask("reminder", nil), asynq.ProcessIn(delay))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, task.ID)
	})
	web.Serve()
}
