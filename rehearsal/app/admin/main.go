// The admin panel names its API.
package main

import (
	"fmt"
	"net/http"

	"honeydue.example/app/internal/web"
)

// NEXT_PUBLIC_API_URL of the build. As with Next.js, the variables of the pod do not change it.
var api string

func main() {
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "honeyDue's admin panel for", api)
	})
	web.Serve()
}
