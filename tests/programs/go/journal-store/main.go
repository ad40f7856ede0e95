// An HTTP key-value store with a journal in /data. It is not a Maelstrom node.
//
// The argument selects a bug. With `no-sync`, the store acknowledges writes without syncing them. With `ignores-errors`,
// it acknowledges writes that the disk has rejected. With `none`, it exits at the first disk error.
// With `no-directory-sync`, it replaces the journal at each write, and does not sync the rename.
// With `keys`, it only prints the number of stored keys.
// SIGUSR1 shuts it down cleanly, and it ignores SIGTERM.
package main

import (
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
)

const path = "/data/journal"

var (
	lock   sync.Mutex
	values = map[string]string{}
)

func record(entry string) string {
	return fmt.Sprintf("%08x %s\n", crc32.ChecksumIEEE([]byte(entry)), entry)
}

func load() {
	content, _ := os.ReadFile(path)
	for _, line := range strings.SplitAfter(strings.ReplaceAll(string(content), "\x00", ""), "\n") {
		_, entry, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if line != "" && line != record(entry) {
			log.Fatal("wrong checksum in the journal")
		}
		key, value, _ := strings.Cut(entry, " ")
		values[key] = value
	}
}

// replace writes a synced copy of the journal with one more record, and renames it into place.
func replace(line string) {
	content, _ := os.ReadFile(path)
	file, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	must(err)
	defer file.Close()
	_, err = file.Write(append(content, line...))
	must(err)
	must(file.Sync())
	must(os.Rename(path+".new", path))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func store(journal *os.File, key, value string) {
	if os.Args[1] == "no-directory-sync" {
		replace(record(key + " " + value))
		values[key] = value
		return
	}
	_, err := journal.WriteString(record(key + " " + value))
	if err == nil && os.Args[1] != "no-sync" {
		err = journal.Sync()
	}
	if err != nil && os.Args[1] != "ignores-errors" {
		log.Fatal(err)
	}
	values[key] = value
	log.Println("stored", key)
}

func main() {
	signal.Ignore(syscall.SIGTERM)
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGUSR1)
	load()
	if os.Args[1] == "keys" {
		delete(values, "") // from the end of the journal
		log.Println("counting")
		fmt.Println(len(values))
		return
	}
	journal, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	log.Printf("version %s has started with the bug %s", os.Getenv("VERSION"), os.Args[1])
	http.HandleFunc("/kv/", func(writer http.ResponseWriter, request *http.Request) {
		body, err := io.ReadAll(request.Body)
		if err != nil {
			writer.WriteHeader(http.StatusBadRequest)
			return
		}
		lock.Lock()
		defer lock.Unlock()
		if request.Method == http.MethodPut {
			store(journal, request.URL.Path, string(body))
		}
		value, found := values[request.URL.Path]
		if !found {
			value = "null"
		}
		io.WriteString(writer, value)
	})
	go func() { log.Fatal(http.ListenAndServe(":8000", nil)) }()
	<-stop
	lock.Lock()
	log.Println("shut down cleanly")
}
