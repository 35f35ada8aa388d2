// The headers that most of BoringSSL's files include. A quick build precompiles them; see the script `clang`.
#include <algorithm>
#include <array>
#include <atomic>
#include <functional>
#include <iterator>
#include <limits>
#include <memory>
#include <optional>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>

#include <CNIOBoringSSL_asn1.h>
#include <CNIOBoringSSL_base.h>
#include <CNIOBoringSSL_bn.h>
#include <CNIOBoringSSL_bytestring.h>
#include <CNIOBoringSSL_err.h>
#include <CNIOBoringSSL_evp.h>
#include <CNIOBoringSSL_mem.h>
#include <CNIOBoringSSL_obj.h>
#include <CNIOBoringSSL_span.h>
#include <CNIOBoringSSL_ssl.h>
#include <CNIOBoringSSL_x509.h>
