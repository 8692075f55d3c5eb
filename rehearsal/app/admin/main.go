// The admin panel serves one page that shows the API's URL.
package main

import (
	"crypto/sha256"
	"fmt"
	"log"
	"net/http"
	"os"

	"honeydue.example/app/internal/web"
)

// Set from NEXT_PUBLIC_API_URL at build time. As in Next.js, the pod's environment has no effect.
var api string

const page = `<!doctype html>
<title>honeyDue</title>
<link rel="stylesheet" href="%[1]s.css">
<script src="%[1]s.js" defer></script>
<h1>honeyDue's admin panel for %[2]s</h1>
<p id="state">The script has not run.</p>
`

func main() {
	// As in Next.js, a pod has only the files of its own build, and their names change with it.
	files := "/_next/static/" + buildHash()
	serve("/{$}", "text/html; charset=utf-8", fmt.Sprintf(page, files, api))
	serve(files+".css", "text/css", "body { font-family: sans-serif }\n")
	serve(files+".js", "text/javascript", `document.getElementById("state").textContent = "Ready."`)
	web.Serve()
}

func serve(path, contentType, body string) {
	http.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		fmt.Fprint(w, body)
	})
}

func buildHash() string {
	binary, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		log.Fatal(err)
	}
	return fmt.Sprintf("%x", sha256.Sum256(binary))[:16]
}
