// The admin panel serves one page that shows the API's URL.
package main

import (
	"fmt"
	"net/http"

	"honeydue.example/app/internal/web"
)

// Set from NEXT_PUBLIC_API_URL at build time. As in Next.js, the pod's environment has no effect.
var api string

func main() {
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "honeyDue's admin panel for", api)
	})
	web.Serve()
}
