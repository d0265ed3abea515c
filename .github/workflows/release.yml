# A tag vX.Y.Z publishes the binaries, the container image and the npm package.
#
# Repository settings that it uses:
#   IMAGES_REGISTRY (variable)           host of the container registry; unset for Docker's default
#   IMAGES_USER, IMAGES_TOKEN (secrets)  credentials for that registry
#   NPM_TOKEN (secret)                   for the first npm version only: trusted publishing needs an existing package.
#                                        Afterwards register this workflow as a trusted publisher and delete the secret.
name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  names:
    runs-on: ubuntu-24.04
    outputs:
      image: ${{ steps.names.outputs.image }}
      version: ${{ steps.names.outputs.version }}
    steps:
      - uses: actions/checkout@v5
      - id: names
        name: Check the tag and derive the image name
        env:
          REGISTRY: ${{ vars.IMAGES_REGISTRY }}
        run: |
          version=${GITHUB_REF_NAME#v}
          if ! grep -qxF "version = \"$version\"" Cargo.toml; then
            echo "the tag $GITHUB_REF_NAME does not match the version in Cargo.toml" >&2
            exit 1
          fi
          echo "version=$version" >>"$GITHUB_OUTPUT"
          # Image names must be lower case.
          echo "image=${REGISTRY:+$REGISTRY/}${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"

  programs:
    needs: names
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-gnu, runner: ubuntu-22.04, pgo: true }
          - { target: aarch64-unknown-linux-gnu, runner: ubuntu-22.04-arm, pgo: true }
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-22.04 }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-22.04-arm }
          - { target: x86_64-apple-darwin, runner: macos-15 }
          - { target: aarch64-apple-darwin, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v5
      - if: endsWith(matrix.target, '-musl')
        run: sudo apt-get update && sudo apt-get install -y musl-tools
      - run: rustup target add ${{ matrix.target }}
      - if: matrix.pgo
        run: |
          program=$(packaging/build)
          cp "$program" trilith
          # Each profile gives different code, which no earlier test has run.
          ./trilith sim --seed 1 --seconds 60
      - if: ${{ !matrix.pgo }}
        run: |
          cargo build --profile dist --locked -p trilith-server --target ${{ matrix.target }}
          cp target/${{ matrix.target }}/dist/trilith trilith
      - name: Pack the program with its licences and configuration
        env:
          NAME: trilith-${{ github.ref_name }}-${{ matrix.target }}
        run: |
          mkdir "$NAME"
          cp trilith README.md CHANGELOG.md LICENSE-* packaging/trilith.toml packaging/trilith.service packaging/prometheus-alerts.yaml "$NAME"
          packaging/notices server ${{ matrix.target }} >"$NAME/LICENSE-THIRD-PARTY"
          tar -czf "$NAME.tar.gz" "$NAME"
          shasum -a 256 "$NAME.tar.gz" > "$NAME.tar.gz.sha256"
      - uses: actions/upload-artifact@v4
        with:
          name: program-${{ matrix.target }}
          path: trilith-*.tar.gz*

  publish:
    needs: [names, programs, image, package]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: program-*
          merge-multiple: true
      - name: Point the Kubernetes manifests at the published image
        env:
          IMAGE: ${{ needs.names.outputs.image }}
        run: |
          for file in kubernetes.yaml kubernetes.standalone.yaml; do
            sed "s|image: trilith:|image: $IMAGE:|" "packaging/$file" >"$file"
          done
      - env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes trilith-*.tar.gz* kubernetes*.yaml

  image:
    needs: [names, programs]
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: program-*-linux-gnu
          merge-multiple: true
      - name: Unpack the profile-guided programs
        run: |
          mkdir -p programs/amd64 programs/arm64
          tar -xzf trilith-*-x86_64-unknown-linux-gnu.tar.gz --strip-components 1 --directory programs/amd64
          tar -xzf trilith-*-aarch64-unknown-linux-gnu.tar.gz --strip-components 1 --directory programs/arm64
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ${{ vars.IMAGES_REGISTRY }}
          username: ${{ secrets.IMAGES_USER }}
          password: ${{ secrets.IMAGES_TOKEN }}
      - uses: docker/build-push-action@v6
        with:
          context: .
          file: packaging/Dockerfile
          build-contexts: programs=programs
          platforms: linux/amd64,linux/arm64
          push: true
          tags: |
            ${{ needs.names.outputs.image }}:${{ needs.names.outputs.version }}
            ${{ needs.names.outputs.image }}:latest

  package:
    needs: [names, programs]
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 24
      - run: packaging/notices npm >web/LICENSE-THIRD-PARTY
      - working-directory: web
        env:
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
        run: |
          # Provenance requires the manifest to name the repository that builds it.
          npm pkg set repository.type=git repository.directory=web repository.url="git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
          npm ci
          npm run build
          if [ -n "$NPM_TOKEN" ]; then
            registry=$(npm config get registry)
            npm config set "${registry#https:}:_authToken" "$NPM_TOKEN"
          fi
          npm publish --access public
