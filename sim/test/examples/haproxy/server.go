// A counter whose value is the length of a file.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"
)

func add(file *os.File, amount int64) (int64, error) {
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	if err := file.Truncate(info.Size() + amount); err != nil {
		return 0, err
	}
	return info.Size() + amount, file.Sync()
}

func main() {
	file, err := os.OpenFile("/data/count", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	var turn sync.Mutex
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		// A read has no amount, and adds 0.
		amount, _ := strconv.ParseInt(r.FormValue("amount"), 10, 64)
		turn.Lock()
		defer turn.Unlock()
		if count, err := add(file, amount); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else {
			fmt.Fprint(w, count)
		}
	})
	log.Fatal(http.ListenAndServe(":8080", nil))
}
