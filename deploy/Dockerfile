# Build in the root of a clone: docker build -f deploy/Dockerfile -t distributed .
# The build makes only JavaScript and WebAssembly, so it needs no emulation for another platform.
FROM --platform=$BUILDPLATFORM node:24-slim AS build
WORKDIR /src
COPY package.json package-lock.json tsconfig.json asconfig.json ./
COPY scripts scripts
COPY assembly assembly
COPY src src
# Nothing can be installed in a container later, so the image gets the optional packages, as the lock file has them.
RUN node scripts/prepare.mjs --page && node scripts/prepare.mjs --runtime && node scripts/build.mjs bundle \
  && npm pkg delete devDependencies peerDependencies peerDependenciesMeta \
  && npm pkg set 'dependencies.age-encryption=*' 'dependencies.@aws-sdk/credential-provider-node=*' \
  && npm ci --omit=dev --ignore-scripts --no-audit --no-fund \
  && chmod -R a+rX dist build node_modules

# Debian's image has `flock`, with which a node locks its data folder against other containers.
FROM node:24-slim
WORKDIR /opt/distributed
COPY LICENSE package.json ./
COPY scripts/distributed.mjs scripts/node-version.mjs scripts/
COPY --from=build /src/node_modules node_modules
COPY --from=build /src/dist dist
COPY --from=build /src/build/release.wasm build/
# COPY keeps the modes of the clone, which may exclude other users.
RUN chmod -R a+rX LICENSE package.json scripts && chmod 755 scripts/distributed.mjs \
  && ln -s /opt/distributed/scripts/distributed.mjs /usr/local/bin/distributed \
  && mkdir -p /var/lib/distributed && chown node:node /var/lib/distributed

# The user `node`, by number, so that Kubernetes can tell that it is not root.
USER 1000:1000
WORKDIR /var/lib/distributed
VOLUME /var/lib/distributed
# A folder below the volume's root, so that the node creates it, for its own user alone.
ENV DISTRIBUTED_DATA_DIR=/var/lib/distributed/data
# Every address, IPv4 and IPv6.
ENV DISTRIBUTED_HOST=::
# Makes glibc return large freed buffers to the system, which lowers the peak of resident memory.
ENV MALLOC_MMAP_THRESHOLD_=262144
ENV MALLOC_TRIM_THRESHOLD_=4194304
EXPOSE 8080
ENTRYPOINT ["distributed"]
