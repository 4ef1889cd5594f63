#include "CX509.h"

#include <CNIOBoringSSL_err.h>
#include <CNIOBoringSSL_evp.h>
#include <CNIOBoringSSL_nid.h>
#include <CNIOBoringSSL_x509.h>

// These functions run inside of handshakes, where an error that stays in the thread's queue would be taken for the
// connection's. So each clears the queue.

X509 *cx509_parse(const uint8_t *der, size_t count, struct cx509_facts *facts) {
  X509 *certificate = d2i_X509(NULL, &der, (long)count);
  uint32_t flags = certificate ? X509_get_extension_flags(certificate) : EXFLAG_INVALID;
  if ((flags & EXFLAG_INVALID) || !ASN1_TIME_to_posix(X509_get0_notBefore(certificate), &facts->not_before) ||
      !ASN1_TIME_to_posix(X509_get0_notAfter(certificate), &facts->not_after)) {
    X509_free(certificate);
    ERR_clear_error();
    return NULL;
  }
  uint32_t usage = X509_get_extended_key_usage(certificate);
  int digest = NID_undef;
  OBJ_find_sigid_algs(X509_get_signature_nid(certificate), &digest, NULL);
  facts->is_ca = flags & EXFLAG_CA;
  facts->is_version_1 = flags & EXFLAG_V1;
  facts->may_sign_certificates = X509_get_key_usage(certificate) & X509v3_KU_KEY_CERT_SIGN;
  facts->path_length = X509_get_pathlen(certificate);
  facts->is_for_servers = usage & (XKU_SSL_SERVER | XKU_ANYEKU);
  facts->is_for_clients = usage & (XKU_SSL_CLIENT | XKU_ANYEKU);
  facts->has_unknown_critical_extension = flags & EXFLAG_CRITICAL;
  facts->has_weak_signature = digest == NID_sha1 || digest == NID_md5 || digest == NID_md4;
  return certificate;
}

void cx509_free(X509 *certificate) { X509_free(certificate); }

bool cx509_names_issuer(X509 *certificate, X509 *issuer) {
  return X509_NAME_cmp(X509_get_issuer_name(certificate), X509_get_subject_name(issuer)) == 0;
}

bool cx509_is_signed_by(X509 *certificate, X509 *issuer) {
  EVP_PKEY *key = X509_get0_pubkey(issuer);
  bool is_signed = key && X509_verify(certificate, key) == 1;
  ERR_clear_error();
  return is_signed;
}

// A range is an address, followed by a mask of the same length.
static bool range_contains(const ASN1_OCTET_STRING *range, const ASN1_OCTET_STRING *address) {
  int count = ASN1_STRING_length(address);
  if (ASN1_STRING_length(range) != 2 * count) return false;
  const uint8_t *base = ASN1_STRING_get0_data(range), *bytes = ASN1_STRING_get0_data(address);
  for (int i = 0; i < count; i++) {
    if ((bytes[i] ^ base[i]) & base[count + i]) return false;
  }
  return true;
}

// Moves the ranges of addresses out of `subtrees`, because BoringSSL refuses every address that meets such a range.
static STACK_OF(GENERAL_SUBTREE) *take_ranges(STACK_OF(GENERAL_SUBTREE) *subtrees) {
  STACK_OF(GENERAL_SUBTREE) *ranges = sk_GENERAL_SUBTREE_new_null();
  for (size_t i = sk_GENERAL_SUBTREE_num(subtrees); ranges && i-- > 0;) {
    GENERAL_SUBTREE *subtree = sk_GENERAL_SUBTREE_value(subtrees, i);
    if (subtree->base->type == GEN_IPADD && sk_GENERAL_SUBTREE_push(ranges, subtree)) {
      sk_GENERAL_SUBTREE_delete(subtrees, i);
    }
  }
  return ranges;
}

static bool any_contains(STACK_OF(GENERAL_SUBTREE) *ranges, const ASN1_OCTET_STRING *address) {
  for (size_t i = 0; i < sk_GENERAL_SUBTREE_num(ranges); i++) {
    if (range_contains(sk_GENERAL_SUBTREE_value(ranges, i)->base->d.iPAddress, address)) return true;
  }
  return false;
}

bool cx509_permits_names(X509 *ca, X509 *certificate) {
  if (X509_get_ext_by_NID(ca, NID_name_constraints, -1) < 0) return true;
  NAME_CONSTRAINTS *constraints = X509_get_ext_d2i(ca, NID_name_constraints, NULL, NULL);
  bool is_permitted = false;
  if (constraints) {
    STACK_OF(GENERAL_SUBTREE) *permitted = take_ranges(constraints->permittedSubtrees);
    STACK_OF(GENERAL_SUBTREE) *excluded = take_ranges(constraints->excludedSubtrees);
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    is_permitted = NAME_CONSTRAINTS_check(certificate, constraints) == X509_V_OK;
    for (size_t i = 0; is_permitted && i < sk_GENERAL_NAME_num(names); i++) {
      const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
      if (name->type != GEN_IPADD) continue;
      is_permitted = !any_contains(excluded, name->d.iPAddress) &&
                     (sk_GENERAL_SUBTREE_num(permitted) == 0 || any_contains(permitted, name->d.iPAddress));
    }
    GENERAL_NAMES_free(names);
    sk_GENERAL_SUBTREE_pop_free(permitted, GENERAL_SUBTREE_free);
    sk_GENERAL_SUBTREE_pop_free(excluded, GENERAL_SUBTREE_free);
    NAME_CONSTRAINTS_free(constraints);
  }
  ERR_clear_error();
  return is_permitted;
}

bool cx509_has_same_issuer(X509 *a, X509 *b) { return X509_issuer_name_cmp(a, b) == 0; }

bool cx509_has_same_subject_and_key(X509 *a, X509 *b) {
  return X509_subject_name_cmp(a, b) == 0 &&
         ASN1_STRING_cmp(X509_get0_pubkey_bitstr(a), X509_get0_pubkey_bitstr(b)) == 0;
}

X509_NAME *cx509_name(X509 *certificate, bool of_issuer) {
  return of_issuer ? X509_get_issuer_name(certificate) : X509_get_subject_name(certificate);
}

int cx509_attribute_count(X509_NAME *name) { return X509_NAME_entry_count(name); }

struct cx509_attribute cx509_attribute_at(X509_NAME *name, int index) {
  const X509_NAME_ENTRY *entry = X509_NAME_get_entry(name, index);
  const ASN1_OBJECT *oid = X509_NAME_ENTRY_get_object(entry);
  const ASN1_STRING *value = X509_NAME_ENTRY_get_data(entry);
  return (struct cx509_attribute){
      .oid = OBJ_get0_data(oid),
      .oid_count = OBJ_length(oid),
      .tag = ASN1_STRING_type(value),
      .value = ASN1_STRING_get0_data(value),
      .value_count = (size_t)ASN1_STRING_length(value),
  };
}

X509_REQ *cx509_request_parse(const uint8_t *der, size_t count) {
  const uint8_t *end = der + count;
  X509_REQ *request = d2i_X509_REQ(NULL, &der, (long)count);
  EVP_PKEY *key = request && der == end ? X509_REQ_get0_pubkey(request) : NULL;
  if (key && X509_REQ_verify(request, key) == 1) return request;
  X509_REQ_free(request);
  ERR_clear_error();
  return NULL;
}

void cx509_request_free(X509_REQ *request) { X509_REQ_free(request); }

X509_NAME *cx509_request_subject(X509_REQ *request) { return X509_REQ_get_subject_name(request); }

bool cx509_request_key(const uint8_t *der, size_t count, struct cx509_key *facts) {
  const uint8_t *end = der + count;
  X509_REQ *request = d2i_X509_REQ(NULL, &der, (long)count);
  EVP_PKEY *key = request ? X509_REQ_get0_pubkey(request) : NULL;
  int type = key ? EVP_PKEY_id(key) : EVP_PKEY_NONE;
  *facts = (struct cx509_key){
      .is_rsa = type == EVP_PKEY_RSA,
      .is_ecdsa = type == EVP_PKEY_EC,
      .is_ed25519 = type == EVP_PKEY_ED25519,
  };
  if (facts->is_rsa || facts->is_ecdsa || facts->is_ed25519) {
    facts->bits = facts->is_rsa ? 8 * EVP_PKEY_size(key) : EVP_PKEY_bits(key);
    facts->has_signed = X509_REQ_verify(request, key) == 1;
  }
  bool is_well_formed = request && der == end;
  X509_REQ_free(request);
  ERR_clear_error();
  return is_well_formed;
}

bool cx509_has_key_of_request(X509 *certificate, const uint8_t *der, size_t count) {
  X509_REQ *request = d2i_X509_REQ(NULL, &der, (long)count);
  EVP_PKEY *wanted = request ? X509_REQ_get0_pubkey(request) : NULL, *issued = X509_get0_pubkey(certificate);
  bool is_same = wanted && issued && EVP_PKEY_cmp(wanted, issued) == 1;
  X509_REQ_free(request);
  ERR_clear_error();
  return is_same;
}

X509_CRL *cx509_crl_parse(const uint8_t *der, size_t count, size_t *offset) {
  const uint8_t *next = der + *offset;
  X509_CRL *list = d2i_X509_CRL(NULL, &next, (long)(count - *offset));
  *offset = (size_t)(next - der);
  ERR_clear_error();
  return list;
}

void cx509_crl_free(X509_CRL *list) { X509_CRL_free(list); }

bool cx509_crl_contains(X509_CRL *list, X509 *certificate) {
  bool is_listed = X509_CRL_get0_by_cert(list, NULL, certificate) != 0;
  ERR_clear_error();
  return is_listed;
}
