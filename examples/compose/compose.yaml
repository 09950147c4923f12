# A three-node weir cluster in front of two backends, on ports 8081 to 8083. docs/guides/containers.md explains how to start it.
# Tests validate this file and start its containers' commands from the image. It has not been run with Docker.
name: weir

x-image: &image
  image: weir # docker build -f cmd/package/image/Dockerfile -t weir .
  pull_policy: never

x-node: &node
  <<: *image
  restart: unless-stopped
  configs:
    - {source: weir, target: /etc/nginx/nginx.conf}
  secrets: [cluster]

# The host name is the node's name, so it must stay the same when a container is replaced.
services:
  lb1:
    <<: *node
    hostname: lb1
    ports: ["8081:80"]
    volumes: ["lb1:/var/cache/nginx"]
  lb2:
    <<: *node
    hostname: lb2
    ports: ["8082:80"]
    volumes: ["lb2:/var/cache/nginx"]
  lb3:
    <<: *node
    hostname: lb3
    ports: ["8083:80"]
    volumes: ["lb3:/var/cache/nginx"]

  # Replace this with your application. weir's image serves a welcome page on port 80.
  app:
    <<: *image
    deploy:
      replicas: 2

configs:
  weir:
    file: weir.conf

secrets:
  cluster:
    file: cluster.secret

volumes:
  lb1:
  lb2:
  lb3:
