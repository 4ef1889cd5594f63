# shellcheck shell=bash
# Sourced by scripts that download from another Debian release, which SUITE names, without touching the machine's packages.
# It sets `work` to a temporary folder, and `apt` to an apt-get command that keeps its files there. TYPES may add deb-src.
command -v apt-get >/dev/null || { echo "$0: Debian's packages can't be fetched without apt" >&2; exit 1; }
# shellcheck disable=SC2016
mirror=$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' |
  awk '$1 ~ /^(bookworm|trixie|(old)?stable)$/ && !found++ { print $2 }')
[ -n "$mirror" ] || { echo "$0: apt's sources name no Debian mirror" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{lists,archives}/partial "$work/none"
for type in ${TYPES:-deb}; do
  echo "$type [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror ${SUITE:-trixie} main"
done >"$work/sources.list"
apt=(apt-get -qq -o "Dir::Etc::SourceList=$work/sources.list" -o "Dir::Etc::SourceParts=$work/none"
  -o "Dir::Etc::PreferencesParts=$work/none" -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work"
  -o Dir::State::Status=/dev/null -o Acquire::Languages=none -o "APT::Sandbox::User=$(id -un)")
"${apt[@]}" update --error-on=any
