# Three nodes behind one DNS name. ../manual/containers.md says how to build the image and make the key.
services:
  lampfield:
    image: lampfield
    deploy:
      replicas: 3
    # The name of a service has the addresses of all its containers.
    command: [start, --no-mdns, --peer, lampfield]
    environment:
      LAMPFIELD_KEY_FILE: /run/secrets/cluster.key
    secrets: [cluster.key]
    # The group of the file with the key.
    group_add: ['4001']
    read_only: true
    restart: unless-stopped
    healthcheck:
      test: [CMD, lampfield, members]

secrets:
  cluster.key:
    file: ./cluster.key
