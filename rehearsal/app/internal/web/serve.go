// Package web serves HTTP as production expects it (docs/services.md).
package web

import (
	"context"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// An upload from a phone takes up to ten minutes.
const requestTime = 630 * time.Second

// Serve listens on HOST and PORT. After SIGTERM, it finishes in-flight requests and returns.
func Serve() {
	server := &http.Server{
		Addr:         net.JoinHostPort(os.Getenv("HOST"), os.Getenv("PORT")),
		ReadTimeout:  requestTime,
		WriteTimeout: requestTime,
		IdleTimeout:  120 * time.Second, // longer than Traefik keeps an idle connection
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	go func() {
		log.Println(os.Args[0], "listens at", server.Addr)
		if err := server.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	<-stop
	server.Shutdown(context.Background())
}
