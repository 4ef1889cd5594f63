# Shared by the scripts: where the project is, and what it needs from the system.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root"

say() { printf '\033[1m==>\033[0m %s\n' "$*" >&2; }

# has_package PACKAGE: whether a Debian package is installed, or else a header or a program that stands for it.
has_package() {
  local header='' program=$1
  dpkg-query -W -f '${Status}' "$1" 2>/dev/null | grep -q 'install ok installed' && return
  # Where the package can be installed, tests rely on Debian's paths.
  ! can_install || return 1
  case $1 in
    liblz4-dev) header=lz4frame.h ;;
    libcrypt-dev) header=crypt.h ;;
    zlib1g-dev) header=zlib.h ;;
    libzstd-dev) header=zstd.h ;;
    busybox-static) program=busybox ;;
    iproute2) program=ip ;;
    nftables) program=nft ;;
    binutils) program=strip ;;
    dnsmasq-base) program=dnsmasq ;;
    containernetworking-plugins) program=/usr/lib/cni/bridge ;;
    ca-certificates) [ -d /etc/ssl/certs ]; return ;;
    python3-*) python3 -c "import ${1#python3-}" 2>/dev/null; return ;;
  esac
  if [ -n "$header" ]; then
    "$(dirname "$(readlink -f "$(command -v swift)")")/clang" -E -x c - <<<"#include <$header>" &>/dev/null
  else
    PATH=$PATH:/usr/sbin:/sbin command -v "$program" >/dev/null
  fi
}

can_install() { [ "$EUID" -eq 0 ] && command -v apt-get >/dev/null && command -v dpkg-query >/dev/null; }

# need PACKAGE... : installs the Debian packages that are missing, or says what to install.
need() {
  local missing=()
  for package in "$@"; do has_package "$package" || missing+=("$package"); done
  [ ${#missing[@]} -eq 0 ] && return
  if ! can_install; then
    echo "These packages are missing: ${missing[*]}. On Debian or Ubuntu, run as root: apt-get install ${missing[*]}" >&2
    exit 1
  fi
  say "installing ${missing[*]}"
  # apt refuses to work after an interrupted installation.
  [ -z "$(ls /var/lib/dpkg/updates)" ] || DEBIAN_FRONTEND=noninteractive dpkg --configure -a >/dev/null
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

command -v swift >/dev/null || { echo "Swift 6.3 is needed: https://www.swift.org/install" >&2; exit 1; }

# Clang's modules hold their own path, and fail every build after the checkout has moved. SwiftPM's plans name the old one.
for plan in .build/{,*/}{debug,release}.yaml; do
  # A plan without any path is being written.
  if [ -w "$plan" ] && grep -qF '"/' "$plan" && ! grep -qF "\"$(pwd -P)/" "$plan"; then
    rm -rf "${plan%/*}"/*/*/ModuleCache "$plan"
  fi
done

# from_conda_forge FOLDER ARGUMENT... : installs packages into a folder, which appears only when it is whole.
from_conda_forge() {
  local folder
  folder=$(realpath -m "$1")
  rm -rf "$folder" "$folder.part"
  # The lint and the tests may install at the same time, and share the package cache.
  flock "$root/Scripts" micromamba create -y -q -p "$folder.part" -c conda-forge "${@:2}" && mv "$folder.part" "$folder"
}

# python_environment FOLDER REQUIREMENT... : makes a virtual environment, unless it is whole, at this place, and has
# these packages for this Python.
python_environment() {
  local folder=$1 wanted
  wanted="$root $(python3 -c 'import sys; print(sys.executable, sys.version_info[:2])') $*"
  [ "$(cat "$folder/made-of" 2>/dev/null)" != "$wanted" ] || return 0
  python3 -m venv --clear "$folder"
  "$folder/bin/python" -m pip install --quiet --disable-pip-version-check --no-compile "${@:2}"
  echo "$wanted" >"$folder/made-of"
}

store_packages=(liblz4-dev libcrypt-dev zlib1g-dev pkg-config python3)
build_packages=("${store_packages[@]}" libzstd-dev)
need_for_store() { need "${store_packages[@]}"; }
# What the build needs.
need_for_build() { need "${build_packages[@]}"; }
# That, and what nodes use: crun, busybox for the demo image, nft and ip.
need_product() { need "${build_packages[@]}" crun busybox-static iproute2 nftables ca-certificates; }

# fetch_clients: puts Debian's etcd, etcdctl, etcdutl and kubectl into .cache/peers, unless they are there.
fetch_clients() {
  [ -e .cache/peers/from-debian ] && return
  say "fetching etcd, etcdctl and kubectl from Debian"
  Scripts/prepare/fetch-debian-programs .cache/peers etcd-server etcd-client kubectl && touch .cache/peers/from-debian
}

# header_inputs FOLDER CLANG: all that precompiled headers depend on. Packages install files with old times, so any other
# time counts as a change, as it does for clang.
header_inputs() {
  echo "$root"
  { grep -ohP '(?<= )[^\s\\]+' "$1"/*.d || true; } 2>/dev/null | sort -u | xargs -d '\n' stat -L -c '%n %s %Y' "$2" 2>&1 || true
}

# precompile_headers: makes the builds that follow faster. BoringSSL comes twice, for TLS and for certificates, and its 526
# files spend half of their time on reading the standard library's headers. The C++ compiler gets the options from its
# environment: what a plain `swift build` has made stays valid, and the other way round.
precompile_headers() {
  local folder=$root/.build/precompiled header=Scripts/prepare/precompiled.hpp number=0 clang defines configuration
  # Options in the environment are parted by spaces.
  [[ $root != *[[:space:]]* ]] || return 0
  clang=$(dirname "$(readlink -f "$(command -v swift)")")/clang
  if [ "$(cat "$folder/inputs" 2>/dev/null)" != "$(header_inputs "$folder" "$clang")" ]; then
    rm -rf "$folder"
    mkdir -p "$folder/headers"
    # As SwiftPM calls the compiler for either copy, for release and for debugging; clang itself picks what fits.
    for defines in "" "-D_GNU_SOURCE -D_POSIX_C_SOURCE=200112L -D_DARWIN_C_SOURCE"; do
      for configuration in "-O2" "-O0 -DDEBUG=1"; do
        number=$((number + 1))
        # shellcheck disable=SC2086
        "$clang" -target "$(uname -m)-unknown-linux-gnu" -DSWIFT_PACKAGE=1 -fblocks -fPIC -fno-omit-frame-pointer -w \
          -std=c++17 $defines $configuration -fpch-instantiate-templates -x c++-header "$header" \
          -MD -MF "$folder/$number.d" -o "$folder/headers/$number.pch" || return 0
      done
    done
    # With a section for each function, the linker leaves out those that nobody calls.
    echo "-std=c++17 -include-pch $folder/headers -ffunction-sections -fdata-sections" >"$folder/options"
    header_inputs "$folder" "$clang" >"$folder/inputs"
  fi
  # Nor do C and C++ need debugging information, or an index for editors.
  export CCC_OVERRIDE_OPTIONS="# x-g X-index-store-path s/-std=c\\+\\+17/--config=$folder/options/"
}

# The flags of a debug build that is made only once: one process for each module, and no debugging information.
# shellcheck disable=SC2034
quickest_build=(-debug-info-format none -Xswiftc -whole-module-optimization -Xswiftc -no-emit-module-separately-wmo
  -Xswiftc -num-threads -Xswiftc 2)

# build_targets 'TARGET...' FLAG... : `swift build` of these targets and what they need, or of the whole package for none.
build_targets() (
  if [ -n "$1" ]; then
    # SwiftPM would remove the checkouts that these targets don't use, and compile them again for the next ones.
    shopt -s nullglob
    local checkouts=(.build/checkouts/*)
    export ONLY_TARGETS="$1 ${checkouts[*]##*/}"
  fi
  # With the plan that `swift build --product` leaves, SwiftPM 6.3 would also build the dependencies' programs, such as protoc.
  swift build --disable-build-manifest-caching "${@:2}" 2>&1 | sed -u '/is not used by any target$/d'
)

announce_build() {
  if [ -e ".build/release/$1" ] || [ -e .build/release/martlet ]; then
    say "building $* incrementally"
  else
    say "building $*; README.md says how long a first build takes"
  fi
}

stamp_programs() {
  local product
  for product in "$@"; do
    case $product in martlet | martlet-store) Scripts/prepare/stamp-build ".build/release/$product" ;; esac
  done
}

# build_release PRODUCT... : builds these programs in the release configuration.
build_release() {
  local product is_built=false
  precompile_headers
  announce_build "$@"
  # Together they keep all cores busy; `--product` takes only one.
  if [ $# -gt 1 ] && [ ! -e .build/release/martlet ]; then
    build_targets "$*" -c release
    is_built=true
  fi
  for product in "$@"; do
    # `build_targets` ignores a name that it doesn't know.
    if ! $is_built || [ ! -e ".build/release/$product" ]; then swift build -c release --product "$product"; fi
  done
  stamp_programs "$@"
}

# build_release_tests [TARGET...] : adds these tests and programs to the release build, or all of them.
build_release_tests() {
  precompile_headers
  announce_build "the tests and their programs"
  build_targets "$*" -c release --build-tests
  if [ $# -eq 0 ]; then stamp_programs martlet martlet-store; else stamp_programs "$@"; fi
}

# build_tests [TARGET...] : makes the debug build of the whole package with its tests, or of these targets alone.
build_tests() {
  precompile_headers
  # shellcheck disable=SC2086
  build_targets "$*" --build-tests ${BUILD_FLAGS-}
}
