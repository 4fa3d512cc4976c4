// The collector must interrupt a goroutine that counts without a call.
package main

import (
	"net/http"
	"runtime"
	"sync/atomic"
	"time"
)

var count, stop int64

func main() {
	go func() {
		for atomic.LoadInt64(&stop) == 0 {
			count++
		}
	}()
	for round := 0; round < 3; round++ {
		time.Sleep(100 * time.Millisecond)
		runtime.GC()
	}
	atomic.StoreInt64(&stop, 1)
	panic(http.ListenAndServe(":8080", nil))
}
