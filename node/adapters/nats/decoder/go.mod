module whitewater/adapters/nats/decoder

go 1.27

require (
	github.com/klauspost/compress v1.21.1
	github.com/minio/highwayhash v1.0.4
)

require golang.org/x/sys v0.51.0 // indirect
