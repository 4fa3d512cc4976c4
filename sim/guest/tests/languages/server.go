// Registers in files. Each request also recovers from a nil pointer, which needs a signal handler.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
)

var turn sync.Mutex

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func flush(path string) {
	file, err := os.Open(path)
	must(err)
	if len(os.Args) == 1 {
		must(file.Sync())
	}
	must(file.Close())
}

func recovers(pointer *int) (recovered bool) {
	defer func() { recovered = recover() != nil }()
	*pointer = 1
	return false
}

func descend(depth int) {
	if depth == 0 {
		panic("the counter is gone")
	}
	descend(depth - 1)
}

func serve(response http.ResponseWriter, request *http.Request) {
	if !recovers(nil) {
		log.Fatal("a nil pointer is writable")
	}
	if len(os.Args) > 1 && os.Args[1] == "panic" {
		go descend(20)
	}
	turn.Lock()
	defer turn.Unlock()
	key, value, isWrite := strings.Cut(request.URL.Path[1:], "/")
	if isWrite {
		must(os.WriteFile("new", []byte(value), 0o600))
		flush("new")
		must(os.Rename("new", key))
		flush(".")
		fmt.Fprintln(response, "ok")
	} else if stored, err := os.ReadFile(key); os.IsNotExist(err) {
		fmt.Fprintln(response, "none")
	} else {
		must(err)
		fmt.Fprintln(response, string(stored))
	}
}

func main() {
	// A killed process may have left a rename that is visible but not synced.
	flush(".")
	must(http.ListenAndServe(":8080", http.HandlerFunc(serve)))
}
