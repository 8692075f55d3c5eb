// The API takes reminders, and gives them to the worker.
package main

import (
	"fmt"
	"net/http"
	"time"

	"github.com/hibiken/asynq"

	"honeydue.example/app/internal/queue"
	"honeydue.example/app/internal/web"
)

func main() {
	tasks := asynq.NewClient(queue.Redis())
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "honeyDue")
	})
	http.HandleFunc("GET /api/health/", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "ok")
	})
	// POST /api/reminders?in=90s answers with the id of the task.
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
