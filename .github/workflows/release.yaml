# Publishes a release when a tag such as v0.1.0 is pushed: signed images for both architectures with SBOMs and build
# provenance, the Linux packages, the Helm charts and the plain manifests.
#
# The jobs run only if the repository variable RELEASE is `enabled`. The images and the charts are pushed to
# ghcr.io/OWNER/quorate, ghcr.io/OWNER/quorate-registrator and ghcr.io/OWNER/charts/{quorate,etcd-cluster}.
# Signing is keyless (Sigstore).
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  REGISTRY: ghcr.io
jobs:
  version:
    if: vars.RELEASE == 'enabled'
    runs-on: ubuntu-24.04
    outputs:
      version: ${{ steps.version.outputs.version }}
      owner: ${{ steps.version.outputs.owner }}
    steps:
      - uses: actions/checkout@v4
      - id: version
        env:
          OWNER: ${{ github.repository_owner }}
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)
          if [ "v$version" != "$GITHUB_REF_NAME" ]; then
            echo "the tag $GITHUB_REF_NAME does not match the version $version in Cargo.toml" >&2
            exit 1
          fi
          # Image names must be lowercase.
          printf 'version=%s\nowner=%s\n' "$version" "${OWNER,,}" >>"$GITHUB_OUTPUT"

  # Each architecture is built on a native runner, without emulation.
  build:
    needs: version
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ${{ env.REGISTRY }}
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - name: Build and push
        env:
          PREFIX: ${{ env.REGISTRY }}/${{ needs.version.outputs.owner }}
          VERSION: ${{ needs.version.outputs.version }}
          ARCH: ${{ matrix.arch }}
          SOURCE: ${{ github.server_url }}/${{ github.repository }}
        run: |
          for target in quorate registrator; do
            name=quorate
            [ "$target" = quorate ] || name=quorate-registrator
            # The publish job combines the per-architecture tags into a multi-architecture tag.
            docker buildx build --target "$target" --platform "linux/$ARCH" --push \
              --build-arg "VERSION=$VERSION" --build-arg "COMMIT=$GITHUB_SHA" --build-arg "SOURCE=$SOURCE" \
              --provenance=mode=max --sbom=false \
              --tag "$PREFIX/$name:$VERSION-$ARCH" .
          done
      - name: Generate the SBOMs
        env:
          TARGETARCH: ${{ matrix.arch }}
        run: scripts/sbom sbom
      - uses: actions/upload-artifact@v4
        with:
          name: sbom-${{ matrix.arch }}
          path: sbom/
      - name: Build the Linux packages
        run: |
          rustup toolchain install 1.95 --profile minimal && rustup default 1.95
          # This installs zig with pip, to link against an older glibc than the runner's.
          make package
      - uses: actions/upload-artifact@v4
        with:
          name: package-${{ matrix.arch }}
          # The publish job packages the charts, which are the same for both architectures.
          path: |
            target/package/*.deb
            target/package/*.tar.gz

  publish:
    needs: [version, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    env:
      PREFIX: ghcr.io/${{ needs.version.outputs.owner }}
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with: { go-version: stable }
      - uses: docker/setup-buildx-action@v3
      - uses: sigstore/cosign-installer@v3
      - uses: docker/login-action@v3
        with:
          registry: ${{ env.REGISTRY }}
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - uses: actions/download-artifact@v4
        with:
          pattern: sbom-*
          path: sbom
      - uses: actions/download-artifact@v4
        with:
          pattern: package-*
          path: package
          merge-multiple: true
      - name: Create and sign the multi-architecture images, and attach the SBOMs
        id: images
        run: |
          for name in quorate quorate-registrator; do
            docker buildx imagetools create --tag "$PREFIX/$name:$VERSION" \
              "$PREFIX/$name:$VERSION-amd64" "$PREFIX/$name:$VERSION-arm64"
            digest=$(docker buildx imagetools inspect "$PREFIX/$name:$VERSION" --format '{{.Manifest.Digest}}')
            cosign sign --yes --recursive "$PREFIX/$name@$digest"
            for arch in amd64 arm64; do
              one=$(docker buildx imagetools inspect "$PREFIX/$name:$VERSION-$arch" --format '{{.Manifest.Digest}}')
              cosign attest --yes --type cyclonedx --predicate "sbom/sbom-$arch/$name.cdx.json" "$PREFIX/$name@$one"
              cp "sbom/sbom-$arch/$name.cdx.json" "$name-$arch.cdx.json"
            done
            echo "${name//-/_}=$digest" >>"$GITHUB_OUTPUT"
          done
      - uses: actions/attest-build-provenance@v2
        with:
          subject-name: ghcr.io/${{ needs.version.outputs.owner }}/quorate
          subject-digest: ${{ steps.images.outputs.quorate }}
          push-to-registry: true
      - uses: actions/attest-build-provenance@v2
        with:
          subject-name: ghcr.io/${{ needs.version.outputs.owner }}/quorate-registrator
          subject-digest: ${{ steps.images.outputs.quorate_registrator }}
          push-to-registry: true
      - name: Publish the charts with this registry's image name
        run: |
          helm=$(scripts/tool helm)
          cp -RL charts/quorate chart
          sed -i "s|^  repository: quorate$|  repository: $PREFIX/quorate|" chart/values.yaml
          grep -q "^  repository: $PREFIX/quorate$" chart/values.yaml
          "$helm" package chart charts/etcd-cluster
          for name in quorate etcd-cluster; do
            "$helm" push "$name-$VERSION.tgz" "oci://$PREFIX/charts" 2>&1 | tee push.log
            digest=$(sed -n 's/^Digest: //p' push.log)
            cosign sign --yes "$PREFIX/charts/$name@$digest"
          done
          sed "s|quorate:$VERSION|$PREFIX/quorate:$VERSION|" deploy/quorate.yaml >quorate.yaml
          cp deploy/crds.yaml crds.yaml
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Quorate $VERSION" \
            --notes "See CHANGELOG.md. Images: $PREFIX/quorate:$VERSION and $PREFIX/quorate-registrator:$VERSION." \
            crds.yaml quorate.yaml "quorate-$VERSION.tgz" "etcd-cluster-$VERSION.tgz" ./*.cdx.json package/*
