// Connection-probe prints what a Go program observes on TCP connections that fill up, end, time out and are reset.
package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// connect returns both ends of a connection, each of which has read once.
func connect(listener net.Listener) (near, far net.Conn) {
	near, _ = net.Dial("tcp", listener.Addr().String())
	far, _ = listener.Accept()
	near.Write([]byte("a"))
	far.Write([]byte("b"))
	io.CopyN(io.Discard, far, 1)
	io.CopyN(io.Discard, near, 1)
	return near, far
}

func main() {
	time.Sleep(time.Millisecond) // lets the runtime's monitor thread start
	listener, _ := net.Listen("tcp", os.Args[1]+":0")
	early, _ := net.Dial("tcp", listener.Addr().String())
	early.Write([]byte("closed before it is accepted"))
	early.Close()
	time.Sleep(time.Millisecond)
	late, _ := listener.Accept()
	fmt.Println(io.Copy(io.Discard, late))

	for _, size := range []int{1, 4000} {
		near, far := connect(listener)
		go func(data []byte) {
			for count := 0; count < 1000; count++ {
				near.Write(data)
			}
			near.Close()
		}(make([]byte, size))
		fmt.Println(io.Copy(io.Discard, far))
	}

	near, far := connect(listener)
	near.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	_, err := near.Read(make([]byte, 1))
	fmt.Println(errors.Unwrap(err))
	near.(*net.TCPConn).SetLinger(0)
	near.Close()
	_, err = far.Read(make([]byte, 1))
	fmt.Println(errors.Unwrap(err))
	_, err = far.Write([]byte("a"))
	fmt.Println(errors.Unwrap(err))
}
